/** Who may be reached over libfabric, and when its provider is opened, and opened anew. A double stands for the addon. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { UPGRADE_RETRY_MS_MAX } from '../../../../src/base/limits.ts';
import { type FabricStatus, NATIVE_LINK_UP, type NativeBinding } from '../../../../src/platform/addon/binding.ts';
import type { UpgradeLink } from '../../../../src/transport/channel/channel.ts';
import { RdmaUpgrader, type RdmaUpgraderOptions } from '../../../../src/transport/channel/rdma-upgrader.ts';

const OFFER_BYTES = 208;

class Bench {
  now = 0;
  status: FabricStatus = { state: 'opening', why: '' };
  opened: [provider: string, address: string][] = [];
  closed: number[] = [];
  warnings: string[] = [];
  sources: number[] = [];
  sourceError = 0;
  closedLinks: number[] = [];
  links = 0;
  notes = 0;
  #onChange: () => void = () => {};
  readonly binding = {
    fabricOpen: (provider: string, address: string, onChange: () => void) => {
      this.opened.push([provider, address]);
      this.#onChange = onChange;
      return this.opened.length;
    },
    fabricStatus: () => this.status,
    fabricClose: (domain: number) => this.closed.push(domain),
    fabricLink: () => ++this.links,
    fabricSource: (link: number) => {
      this.sources.push(link);
      return this.sourceError;
    },
    fabricOffer: () => new Uint8Array(OFFER_BYTES),
    linkState: () => 0,
    linkClose: (link: number) => this.closedLinks.push(link),
    attach: () => 0,
    detach: () => {},
  } as unknown as NativeBinding;

  upgrader(changed: Partial<RdmaUpgraderOptions> = {}): RdmaUpgrader {
    return new RdmaUpgrader({
      binding: this.binding,
      transport: 'rdma',
      provider: 'auto',
      address: '192.0.2.7',
      isInsecureAllowed: false,
      warn: (message) => this.warnings.push(message),
      now: () => this.now,
      ...changed,
    });
  }

  link(changed: Partial<UpgradeLink> = {}): UpgradeLink {
    return {
      memberIndex: 1,
      linkNumber: 1,
      isDialer: true,
      isAuthenticated: true,
      remoteAddress: '192.0.2.1',
      sourcesOf: () => [new Uint8Array(64), new Uint8Array(64)],
      nextLinkNumber: () => 2,
      sendNote: () => {
        this.notes += 1;
      },
      eventsOf: () => {
        throw new Error('no channel is made before there is an answer');
      },
      wake: () => {},
      adopt: () => {},
      ...changed,
    };
  }

  become(state: FabricStatus['state']): void {
    this.status = state === 'ready' ? { state, why: '', provider: 'verbs' } : { state, why: 'no card' };
    this.#onChange();
  }
}

const test = suite('transport/channel/rdma-upgrader');

test('an unauthenticated peer keeps using sockets, unless the network is configured as trusted', () => {
  const bench = new Bench();
  const plain = bench.link({ isAuthenticated: false });
  assert.is(bench.upgrader().begin(plain), undefined);
  assert.is(bench.opened.length, 0);
  assert.ok(bench.upgrader({ isInsecureAllowed: true }).begin(plain) !== undefined);
  const loopback = { isAuthenticated: false, remoteAddress: '127.0.0.1' };
  assert.ok(bench.upgrader().begin(bench.link(loopback)) !== undefined);
});

test("'auto' never loads libfabric", () => {
  const bench = new Bench();
  const upgrader = bench.upgrader({ transport: 'auto', isInsecureAllowed: true });
  for (const isAuthenticated of [false, true]) assert.is(upgrader.begin(bench.link({ isAuthenticated })), undefined);
  assert.equal([bench.opened, bench.warnings], [[], []]);
});

test("'rdma' is used with TLS, and for peers on this host", () => {
  const bench = new Bench();
  assert.ok(bench.upgrader().begin(bench.link({ remoteAddress: '127.0.0.1' })));
});

test('nothing is opened without the addon, or if RDMA is disabled', () => {
  const bench = new Bench();
  assert.is(bench.upgrader({ binding: undefined }).begin(bench.link()), undefined);
  assert.is(bench.upgrader({ transport: 'tcp' }).begin(bench.link()), undefined);
  assert.equal(bench.opened, []);
  assert.match(bench.warnings.join(), 'native addon');
});

test('the provider is opened once, with the first link, at the address of this node', () => {
  const bench = new Bench();
  const upgrader = bench.upgrader();
  upgrader.begin(bench.link());
  upgrader.begin(bench.link());
  assert.equal(bench.opened, [['auto', '192.0.2.7']]);
});

test('the offer waits until the provider is ready', () => {
  const bench = new Bench();
  const session = bench.upgrader().begin(bench.link());
  session?.onTick(1000);
  assert.is(bench.notes, 0);
  bench.become('ready');
  bench.now = 5000;
  session?.onTick(bench.now);
  assert.is(bench.notes, 1);
  assert.is(bench.links, 2);
  assert.equal(bench.sources, [1, 1, 2, 2], 'every ring is registered before the offer');
});

test('if a ring cannot be registered, no offer is made, the link is closed, and there is one warning', () => {
  const bench = new Bench();
  bench.sourceError = -14;
  const session = bench.upgrader().begin(bench.link());
  bench.become('ready');
  for (bench.now = 0; bench.now < 100_000; bench.now += 500) session?.onTick(bench.now);
  assert.is(bench.notes, 0);
  assert.ok(bench.links > 1);
  assert.is(bench.closedLinks.length, bench.links);
  assert.is(bench.warnings.length, 1);
  assert.match(bench.warnings[0], 'EFAULT');
});

test('a failed provider is reopened at a limited rate', () => {
  const bench = new Bench();
  const session = bench.upgrader().begin(bench.link());
  bench.become('failed');
  bench.now = UPGRADE_RETRY_MS_MAX;
  session?.onTick(bench.now);
  assert.is(bench.opened.length, 1);
  bench.now = UPGRADE_RETRY_MS_MAX + 1000;
  session?.onTick(bench.now);
  assert.is(bench.opened.length, 2);
  bench.become('failed');
  assert.is(bench.warnings.length, 1);
  assert.equal(bench.closed, [1]);
});

test('repeated failures reopen the provider, but not while a link is up', () => {
  for (const isUp of [false, true]) {
    const bench = new Bench();
    if (isUp) Object.assign(bench.binding, { linkState: () => NATIVE_LINK_UP });
    const session = bench.upgrader().begin(bench.link());
    bench.become('ready');
    for (let round = 0; round < 40; round++) {
      bench.now += 20_000;
      session?.onTick(bench.now);
      session?.onTick(bench.now);
    }
    assert.is(bench.opened.length > 1, !isUp);
  }
});

test('closing closes the provider', () => {
  const bench = new Bench();
  const upgrader = bench.upgrader();
  upgrader.begin(bench.link());
  upgrader.close();
  assert.equal(bench.closed, [1]);
  assert.is(upgrader.status.state, 'failed');
});

test.run();
