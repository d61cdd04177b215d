import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { parseAllDocuments } from 'yaml';
import { alertsFile } from '../../../../src/cli/manifests/alerts.ts';
import { composeFile } from '../../../../src/cli/manifests/compose.ts';
import { kubernetesFile } from '../../../../src/cli/manifests/kubernetes.ts';
import { loadNodeConfig } from '../../../../src/config/index.ts';

const test = suite('cli/manifests/kubernetes');

test('every pod finds the others by name and has valid settings', async () => {
  const file = kubernetesFile({ name: 'orders', nodes: 3, shards: 8, image: 'synod:1', storage: '5Gi' });
  const documents = parseAllDocuments(file).map((document) => document.toJS());
  assert.equal(
    documents.map(({ kind }) => kind),
    ['Service', 'Service', 'PodDisruptionBudget', 'StatefulSet', 'ConfigMap'],
  );
  const { spec } = documents[3];
  const env = spec.template.spec.containers[0].env as { name: string; value: string }[];
  const environment = Object.fromEntries(env.map(({ name, value }) => [name, value]));
  const tls = { cert: '/tls/node-1.pem', key: '/tls/node-1-key.pem' };
  const { config } = await loadNodeConfig({ options: { id: 1, tls }, environment });
  assert.equal(
    config.members.map(({ host }) => host),
    ['orders-0.orders', 'orders-1.orders', 'orders-2.orders'],
  );
  assert.is(spec.serviceName, documents[0].metadata.name);
  assert.equal(spec.selector.matchLabels, spec.template.metadata.labels);
});

test('a name that YAML 1.1 would read as a boolean or a number is quoted', () => {
  for (const file of [kubernetesFile, composeFile, alertsFile].map((of) =>
    of({ name: 'no', nodes: 3, shards: 8, image: '1:30', storage: '5Gi' }),
  )) {
    const read = (version: '1.1' | '1.2') => parseAllDocuments(file, { version }).map((document) => document.toJS());
    assert.equal(read('1.1'), read('1.2'));
  }
});

test('the key of the CA is neither stored in the secret nor mounted from it', () => {
  const file = kubernetesFile({ name: 'orders', nodes: 1, shards: 8, image: 'synod:1', storage: '5Gi' });
  const names = ['ca.pem', 'node-1.pem', 'node-1-key.pem'];
  assert.equal(
    file.match(/(?<=--from-file=)\S+/g),
    names.map((name) => `certs/${name}`),
  );
  const { volumes, containers } = parseAllDocuments(file)[3].toJS().spec.template.spec;
  assert.equal(
    volumes[0].secret.items,
    names.map((key) => ({ key, path: key })),
  );
  assert.equal(
    containers[0].volumeMounts[1],
    { name: 'tls', mountPath: '/tls', readOnly: true },
    'a subPath is not renewed',
  );
});

test('pods have a seccomp profile and use a locally built image', () => {
  const file = kubernetesFile({ name: 'orders', nodes: 3, shards: 8, image: 'synod', storage: '1Gi' });
  assert.match(file, /seccompProfile:\s+type: RuntimeDefault/);
  assert.match(file, 'imagePullPolicy: IfNotPresent');
});

test('no probe that restarts a pod depends on its readiness, and the first answer may take an hour', () => {
  const file = kubernetesFile({ name: 'orders', nodes: 3, shards: 8, image: 'synod:1', storage: '5Gi' });
  const [{ startupProbe, livenessProbe }] = parseAllDocuments(file)[3].toJS().spec.template.spec.containers;
  for (const { httpGet } of [startupProbe, livenessProbe]) assert.equal(httpGet, { path: '/healthz', port: 'monitor' });
  assert.is(startupProbe.periodSeconds * startupProbe.failureThreshold, 3600);
});

const ORDERS = { name: 'orders', nodes: 3, shards: 8, image: 'synod:1', storage: '5Gi' };

test('naming a node to rejoin changes only the ConfigMap, so that no pod restarts', () => {
  const [usual, repairing] = [undefined, 1].map((rejoin) =>
    parseAllDocuments(kubernetesFile({ ...ORDERS, rejoin })).map((document) => document.toJS()),
  );
  assert.equal(repairing.slice(0, -1), usual.slice(0, -1));
  assert.equal([usual[4].data, repairing[4].data], [{ rejoin: 'none' }, { rejoin: '1' }]);
});

test('a pod runs one worker for each CPU that it requests', () => {
  const [{ env, resources }] = parseAllDocuments(kubernetesFile(ORDERS))[3].toJS().spec.template.spec.containers;
  assert.is(env.find(({ name }: { name: string }) => name === 'SYNOD_WORKERS').value, resources.requests.cpu);
});

test('the pods move their data only if that was requested', () => {
  assert.not.match(kubernetesFile(ORDERS), 'SYNOD_RESHARD');
  assert.match(kubernetesFile({ ...ORDERS, reshard: true }), /SYNOD_RESHARD\s+value: rolling/);
});

test.run();
