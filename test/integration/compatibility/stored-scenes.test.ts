/** Release 0.13 wrote these fixtures through stored-scenes-main.ts. They must never be regenerated. */
import { suite } from 'uvu';
import { testScenes } from './stored-scene-checks.ts';
import { SCENES } from './stored-scenes.ts';
import { NEW_RULES } from './stored-scenes-later.ts';

const test = suite('commands of release 0.13 that rely on its rules');
testScenes(test, 'afc8f294', SCENES, NEW_RULES);
test.run();
