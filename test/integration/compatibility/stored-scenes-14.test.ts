/** Release 0.14 wrote these fixtures through stored-scenes-main.ts. They must never be regenerated. */
import { suite } from 'uvu';
import { testScenes } from './stored-scene-checks.ts';
import { SCENES } from './stored-scenes-14.ts';
import { NEW_RULES } from './stored-scenes-14-later.ts';

const test = suite('commands of release 0.14 that rely on its rules');
testScenes(test, '343999b9', SCENES, NEW_RULES);
test.run();
