/** A container file, whose image runs as nobody on a read-only root. */
import { NOBODY } from './deployment.ts';

export function containerFile(): string {
  return `# Build it beside the packed package: npm run binaries && npm pack, then docker build -t synod -f Containerfile .
FROM node:22-bookworm-slim
COPY synod-*.tgz /tmp/
RUN npm install --global --omit=optional /tmp/synod-*.tgz && rm -rf /tmp/* \\
 && mkdir /data && chown ${NOBODY}:${NOBODY} /data
USER ${NOBODY}:${NOBODY}
VOLUME /data
ENTRYPOINT ["synod"]
CMD ["node"]
`;
}
