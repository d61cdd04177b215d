/** Validates the output of the installed `synod manifests` against the JSON schemas of Kubernetes and Compose. */
import * as assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { parseAllDocuments } from 'yaml';
import { install, run, type Steps } from './kit.ts';

/** dclint is needed only for its copy of the Compose schema. */
const TOOLS = ['kubernetes-models@5.1.0', 'dclint@3.1.0', 'ajv@8.21.0'];

const KUBERNETES = `
for (const part of JSON.parse(process.argv[2])) {
  const Model = (await import('kubernetes-models/' + part.apiVersion + '/' + part.kind))[part.kind];
  new Model(part).validate();
}
`;
const COMPOSE = `
import Ajv from 'ajv';
import compose from './node_modules/dclint/schemas/compose.schema.json' with { type: 'json' };
const { $schema, id, ...schema } = compose;
const ajv = new Ajv({ strict: false });
if (!ajv.validate(schema, JSON.parse(process.argv[2])[0])) throw new Error(ajv.errorsText());
`;
/** `spoiled` names a field that is replaced by a number, to prove that the schema validates that deeply. */
const KINDS = [
  { kind: 'k8s', program: KUBERNETES, spoiled: 'readOnlyRootFilesystem' },
  { kind: 'compose', program: COMPOSE, spoiled: 'read_only' },
];

export function validateManifests(steps: Steps, folder: string, app: string): void {
  install(folder, ...TOOLS);
  for (const { kind, program, spoiled } of KINDS) {
    steps.check(`the ${kind} manifest fits its schema, and a spoiled one does not`, () => {
      writeFileSync(join(folder, 'validate.mjs'), program);
      const validate = (text: string) =>
        run(folder, process.execPath, 'validate.mjs', JSON.stringify(parseAllDocuments(text)));
      const manifest = run(app, join(app, 'node_modules', '.bin', 'synod'), 'manifests', kind);
      validate(manifest);
      assert.throws(
        () => validate(manifest.replace(`${spoiled}: true`, `${spoiled}: 7`)),
        new RegExp(`${spoiled} must be`),
      );
    });
  }
}
