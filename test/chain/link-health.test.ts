import t from 'tap';
import { timingDefault } from '../../src/base/timing.js';
import { LinkHealth, type Probe } from '../../src/chain/protocol/links/link-health.js';
import { joinReport } from '../../src/chain/protocol/links/report.js';
import { LinkSymptom, MemberState } from '../../src/gen/keychaindb/v1/coordinator.js';
import { PureCluster, timing } from '../support/pure-cluster.js';
import { view } from '../support/views.js';

/** A link that is probed, in ticks of 50 ms. */
class Link {
  readonly health = new LinkHealth(timingDefault);
  now = 0;
  peerGapMs = 0;
  bothServe = true;
  isCatchingUp = false;
  pace: 'usual' | 'urgent' = 'urgent';
  pings = 0;
  #inFlight: Probe | undefined;

  /** Returns the report at the end. @param passes the probes that are answered meanwhile */
  run(ms: number, passes: readonly Probe[] = ['ping', 'out', 'in']) {
    const { health, peerGapMs } = this;
    for (const end = this.now + ms; this.now < end; this.now += 50) {
      if (health.timesOut(this.now, 0)) health.streamClosed();
      const sent = health.next(this.now, this.pace, this.isCatchingUp);
      if (sent === 'ping') this.pings += 1;
      this.#inFlight = sent ?? this.#inFlight;
      if (passes.some((probe) => probe === this.#inFlight))
        health.answered(this.now, { gapMs: 0, peerGapMs }, this.bothServe);
    }
    return health.report('b', this.now);
  }
}

t.test('a link has proved itself only when large probes have passed both ways', async (t) => {
  t.ok(new Link().run(200, ['ping', 'out']));
  t.equal(new Link().run(200), undefined);
});

t.test('each symptom is told from the others, with its direction', async (t) => {
  const symptomOf = (...passes: Probe[]) => new Link().run(8_000, passes)?.symptom;
  t.equal(symptomOf(), LinkSymptom.SILENT);
  t.equal(symptomOf('ping'), LinkSymptom.LOSES_LARGE);
  t.equal(symptomOf('ping', 'in'), LinkSymptom.LOSES_LARGE_OUT);
  t.equal(symptomOf('ping', 'out'), LinkSymptom.LOSES_LARGE_IN);
});

t.test('each outage doubles the proof up to a limit, and good minutes reset it', async (t) => {
  const link = new Link();
  const afterOutage = () => {
    link.run(1_000);
    link.run(600, []);
    const { proofMs = 0, symptom } = link.run(50) ?? {};
    return `${Math.round(proofMs / 1_000)}${symptom === LinkSymptom.FLAPS ? ' flaps' : ''}`;
  };
  t.same(Array.from({ length: 5 }, afterOutage), ['6', '11', '22 flaps', '45 flaps', '45 flaps']);
  t.equal(link.run(45_000), undefined);
  link.run(300_000);
  t.equal(afterOutage(), '6');
});

t.test('a link with an outage every 9 s flaps from its third outage on', async (t) => {
  const link = new Link();
  const secondsAfterOutage = () => {
    link.run(8_350);
    link.run(600, []);
    return Math.round((link.run(50)?.symptomMs ?? 0) / 1_000);
  };
  t.same(Array.from({ length: 5 }, secondsAfterOutage), [0, 0, 0, 9, 18]);
  link.run(45_000);
  t.same(Array.from({ length: 4 }, secondsAfterOutage), [0, 0, 0, 9]);
});

t.test('frequent retransmissions count like outages, and rare ones do not', async (t) => {
  const symptomOf = (everyMs: number, peerGapMs = 0, bothServe = true) => {
    const link = Object.assign(new Link(), { peerGapMs, bothServe });
    for (let losses = 0; losses < 8; losses += 1) {
      link.run(everyMs - 300);
      link.run(300, []);
    }
    return link.run(50)?.symptom;
  };
  t.equal(symptomOf(800), LinkSymptom.FLAPS);
  t.equal(symptomOf(2_000), LinkSymptom.FLAPS, 'one ping in 18, as at a loss of 3 %');
  t.equal(symptomOf(3_000), LinkSymptom.UNSPECIFIED);
  t.equal(symptomOf(800, 200), undefined, 'a busy peer explains them');
  t.equal(symptomOf(800, 0, false), undefined, 'so does a node that catches up');
});

t.test('the second retransmission asks for a proof, which makes the link a witness', async (t) => {
  const link = new Link();
  const proofAfterDelay = () => {
    link.run(1_000);
    link.run(300, []);
    return Math.round((link.run(50)?.proofMs ?? 0) / 1_000);
  };
  t.same(Array.from({ length: 3 }, proofAfterDelay), [0, 6, 6]);
  t.equal(link.run(6_000), undefined);
});

t.test('pings go on for some seconds after a promise or a commit was late', async (t) => {
  const link = new Link();
  link.run(1_000);
  link.pace = 'usual';
  const pingsIn = (ms: number): number => {
    link.pings = 0;
    link.run(ms);
    return link.pings;
  };
  t.ok(pingsIn(6_000) >= 50);
  t.equal(pingsIn(6_000), 0);
});

t.test('a catch-up explains outages, unless the link has failed before', async (t) => {
  const link = new Link();
  const proofAfterOutage = (isCatchingUp: boolean) => {
    link.isCatchingUp = isCatchingUp;
    link.bothServe = !isCatchingUp;
    link.run(1_000);
    link.run(600, []);
    return Math.round((link.run(50)?.proofMs ?? 0) / 1_000);
  };
  t.same([true, true, false, true].map(proofAfterOutage), [0, 0, 6, 11]);
});

t.test('a pause of the peer is no outage of the link', async (t) => {
  const link = new Link();
  link.run(1_000);
  link.run(600, []);
  link.peerGapMs = 600;
  t.equal(link.run(50), undefined);
});

t.test('a member that lacks few entries, but much time, does not become JOINING', async (t) => {
  const c = new PureCluster();
  const write = () => c.put('a', 'x', 'v'.repeat(100_000));
  const next = () => joinReport(c.node('a').state)?.next;
  /** The member syncs what it has, while a client writes more. */
  const round = (ms: number): void => {
    c.pass(ms);
    c.hold = ({ text }) => text === 'ack';
    c.sync('b');
    write();
    c.release();
  };
  c.serve(view(1, 'a'));
  write();
  c.slowDisks.add('b');
  c.serve(view(2, 'a b~sync'));
  t.equal(next(), undefined);
  round(timing.detectionMs);
  t.equal(next(), undefined);
  round(10);
  t.equal(next(), MemberState.JOINING);
  c.pass(timing.detectionMs);
  t.equal(next(), undefined, 'the present round takes too long');
});
