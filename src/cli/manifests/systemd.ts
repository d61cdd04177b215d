/** A systemd unit: one node per machine, started as synod@<id>. */
import { CLIENT_PORT, type Deployment, MONITOR_PORT } from './deployment.ts';

/** The node reads its certificates where they lie, by a group: LoadCredential would give it copies that only a restart renews. */
export function systemdFile({ name }: Deployment): string {
  return `# Save it as /etc/systemd/system/synod@.service. /etc/synod/synod.yaml is the same on all machines: cluster, members, shards, tls.ca.
# Each machine gets ca.pem and its own two files; ca-key.pem stays with you. On the machine of node 1:
#   groupadd --system --force synod-tls
#   install -D -g synod-tls -m 640 -t /etc/synod ca.pem node-1.pem node-1-key.pem
#   systemctl enable --now synod@1
# The same install command renews the certificates while the node runs.
[Unit]
Description=Synod node %i of ${name}
After=network-online.target
Wants=network-online.target

[Service]
ExecStart=/usr/bin/env synod node --config /etc/synod/synod.yaml --id %i --bootstrap --directory \${STATE_DIRECTORY} --client-listen ${CLIENT_PORT} --monitor-listen ${MONITOR_PORT} --tls-cert /etc/synod/node-%i.pem --tls-key /etc/synod/node-%i-key.pem
DynamicUser=yes
SupplementaryGroups=synod-tls
StateDirectory=synod-%i
Restart=on-failure
RestartSec=2
TimeoutStopSec=30
LimitNOFILE=65536
LimitMEMLOCK=infinity
ProtectSystem=strict
ProtectHome=yes
PrivateTmp=yes
PrivateDevices=yes
NoNewPrivileges=yes
CapabilityBoundingSet=
RestrictAddressFamilies=AF_INET AF_INET6 AF_UNIX AF_NETLINK

[Install]
WantedBy=multi-user.target
`;
}
