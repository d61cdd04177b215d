/**
 * Kubernetes: a stateful set, whose pods keep their names and volumes, a service that makes the names known before the pods are ready, one
 * for clients, and a budget that lets one pod go at a time.
 */
import type { StatefulSet } from 'kubernetes-types/apps/v1.d.ts';
import type { Container, PodSpec, Probe, Service } from 'kubernetes-types/core/v1.d.ts';
import type { PodDisruptionBudget } from 'kubernetes-types/policy/v1.d.ts';
import { stringify } from 'yaml';
import {
  CLIENT_PORT,
  certCommandOf,
  DATA_PATH,
  type Deployment,
  idsOf,
  MONITOR_PORT,
  membersOf,
  NOBODY,
  PEER_PORT,
  settingsOf,
  TLS_PATH,
} from './deployment.ts';

export function kubernetesFile(deployment: Deployment): string {
  const parts = [peersOf(deployment), clientsOf(deployment), budgetOf(deployment), setOf(deployment)];
  return headOf(deployment) + parts.map((part) => stringify(part, { aliasDuplicateObjects: false })).join('---\n');
}

function headOf(deployment: Deployment): string {
  const files = tlsFilesOf(deployment).map((file) => `--from-file=certs/${file}`);
  return `# Certificates first; certs/ca-key.pem stays with you.
#   ${certCommandOf(deployment)}
#   kubectl create secret generic ${deployment.name}-tls ${files.join(' ')}
# To renew them while the pods run, repeat both, and end the second with: --dry-run=client -o yaml | kubectl replace -f -
# The first start needs every pod once. A change of the image restarts one pod after the other.
`;
}

/** The pods of a set share one template, so each sees the files of all: a subPath of its own would never be renewed. */
function tlsFilesOf({ nodes }: Deployment): string[] {
  return ['ca.pem', ...idsOf(nodes).flatMap((id) => [`node-${id}.pem`, `node-${id}-key.pem`])];
}

const labelsOf = ({ name }: Deployment): Record<string, string> => ({
  'app.kubernetes.io/name': 'synod',
  'app.kubernetes.io/instance': name,
});

/** Peers look for each other while they start, so their names must not wait for readiness. */
function peersOf(deployment: Deployment): Service {
  return {
    apiVersion: 'v1',
    kind: 'Service',
    metadata: { name: deployment.name, labels: labelsOf(deployment) },
    spec: {
      clusterIP: 'None',
      publishNotReadyAddresses: true,
      selector: labelsOf(deployment),
      ports: [{ name: 'peers', port: PEER_PORT }],
    },
  };
}

function clientsOf(deployment: Deployment): Service {
  return {
    apiVersion: 'v1',
    kind: 'Service',
    metadata: { name: `${deployment.name}-client`, labels: labelsOf(deployment) },
    spec: {
      selector: labelsOf(deployment),
      ports: [
        { name: 'client', port: CLIENT_PORT },
        { name: 'monitor', port: MONITOR_PORT },
      ],
    },
  };
}

function budgetOf(deployment: Deployment): PodDisruptionBudget {
  return {
    apiVersion: 'policy/v1',
    kind: 'PodDisruptionBudget',
    metadata: { name: deployment.name, labels: labelsOf(deployment) },
    spec: { maxUnavailable: 1, selector: { matchLabels: labelsOf(deployment) } },
  };
}

function setOf(deployment: Deployment): StatefulSet {
  const { name, nodes, storage } = deployment;
  const labels = labelsOf(deployment);
  return {
    apiVersion: 'apps/v1',
    kind: 'StatefulSet',
    metadata: { name, labels },
    spec: {
      serviceName: name,
      replicas: nodes,
      // All at once: a cluster begins when every member is there.
      podManagementPolicy: 'Parallel',
      selector: { matchLabels: labels },
      template: { metadata: { labels }, spec: podOf(deployment) },
      volumeClaimTemplates: [
        {
          metadata: { name: 'data' },
          spec: { accessModes: ['ReadWriteOnce'], resources: { requests: { storage } } },
        },
      ],
    },
  };
}

function podOf(deployment: Deployment): PodSpec {
  // By name: a secret that was made of the whole folder has the authority's key too.
  const items = tlsFilesOf(deployment).map((key) => ({ key, path: key }));
  return {
    terminationGracePeriodSeconds: 30,
    securityContext: {
      runAsNonRoot: true,
      runAsUser: NOBODY,
      runAsGroup: NOBODY,
      fsGroup: NOBODY,
      seccompProfile: { type: 'RuntimeDefault' },
    },
    affinity: {
      podAntiAffinity: {
        preferredDuringSchedulingIgnoredDuringExecution: [
          {
            weight: 100,
            podAffinityTerm: {
              topologyKey: 'kubernetes.io/hostname',
              labelSelector: { matchLabels: labelsOf(deployment) },
            },
          },
        ],
      },
    },
    containers: [containerOf(deployment)],
    volumes: [{ name: 'tls', secret: { secretName: `${deployment.name}-tls`, defaultMode: 0o440, items } }],
  };
}

function containerOf(deployment: Deployment): Container {
  const { name, nodes, image } = deployment;
  const settings = settingsOf(
    deployment,
    membersOf(nodes, (id) => `${name}-${id - 1}.${name}`),
  );
  const probe = (path: string, more: Probe): Probe => ({
    httpGet: { path, port: 'monitor' },
    periodSeconds: 5,
    ...more,
  });
  return {
    name: 'synod',
    image,
    imagePullPolicy: 'IfNotPresent',
    // The pod's number is the node's, counted from 1.
    command: ['sh', '-c'],
    args: [
      `id=$(( \${HOSTNAME##*-} + 1 )); exec synod node --id "$id" --bootstrap --tls-cert "${TLS_PATH}/node-$id.pem" --tls-key "${TLS_PATH}/node-$id-key.pem"`,
    ],
    env: Object.entries(settings).map(([key, value]) => ({ name: key, value })),
    ports: [
      { name: 'peers', containerPort: PEER_PORT },
      { name: 'client', containerPort: CLIENT_PORT },
      { name: 'monitor', containerPort: MONITOR_PORT },
    ],
    // A pod without a quorum gets no clients, but a restart would not bring the others back.
    readinessProbe: probe('/readyz', { failureThreshold: 2 }),
    livenessProbe: probe('/healthz', { initialDelaySeconds: 60, failureThreshold: 6 }),
    securityContext: {
      readOnlyRootFilesystem: true,
      allowPrivilegeEscalation: false,
      capabilities: { drop: ['ALL'] },
    },
    volumeMounts: [
      { name: 'data', mountPath: DATA_PATH },
      { name: 'tls', mountPath: TLS_PATH, readOnly: true },
    ],
  };
}
