/*
 * Sends forged messages to every port that processes have for each other: by a stranger, with the certificate of a client, of a proxy, and of a node that
 * speaks for another one. Prints the answers. Exit code 1 if a message was taken, or if the cluster has changed.
 * node dist/tools/lab/attacks.js [plain]
 * plain: the cluster has no TLS. Then the messages are taken, and the cluster breaks.
 */
import { join } from 'node:path';
import { Attacker, attacksOn } from './processes/attacks.js';
import { Lab } from './processes/cluster.js';
import { makeCerts } from './processes/command-lines.js';

const isPlain = process.argv[2] === 'plain';
const lab = await Lab.start({ servers: 3, args: isPlain ? [] : ['--secure'] });
try {
  const certs = join(lab.dir, 'certs');
  const filesOf = (name: string) => {
    const [cert, key] = ['crt', 'key'].map((kind) => join(certs, `${name}.${kind}`));
    return { ca: join(certs, 'ca.crt'), cert, key };
  };
  if (!isPlain) {
    lab.tls = filesOf('admin');
    await makeCerts(['node/thief', 'proxy/gate'], { dir: certs, days: 1 });
  }
  const client = lab.client();
  await client.put('precious', 'gold');
  const view = await client.members();
  const [coordinator = { id: '', grpc: '' }] = lab.of('coordinator');
  const victims = { view, coordinator: { id: coordinator.id, address: coordinator.grpc } };
  const attackers = isPlain
    ? [['a stranger', undefined] as const]
    : [
        ['a stranger', undefined] as const,
        ...['app', 'thief', 'gate'].map((name) => [name, filesOf(name)] as const),
      ];
  let taken = 0;
  for (const [name, files] of attackers) {
    const attacker = new Attacker(files);
    for (const attack of attacksOn(victims)) {
      if (name === 'gate' && attack.isRelayed) continue;
      const answer = await attacker.run(attack);
      if (answer === 'taken') taken += 1;
      process.stdout.write(`${name.padEnd(10)} ${attack.name.padEnd(38)} ${answer}\n`);
    }
    attacker.close();
  }
  const isSame = await Promise.all([client.members(), client.get('precious')]).then(
    ([after, found]) => after.epoch === view.epoch && found !== undefined,
    () => false,
  );
  process.stdout.write(
    `${taken} messages taken; the cluster ${isSame ? 'is as before' : 'has changed'}\n`,
  );
  process.exitCode = taken === 0 && isSame ? 0 : 1;
} finally {
  await lab.stop();
}
