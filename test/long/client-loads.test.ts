import t from 'tap';
import { buildGoProgram, commands } from '../../tools/lab/clients/commands.js';
import { contradictionsOf } from '../../tools/lab/clients/contradictions.js';
import { Load } from '../../tools/lab/clients/load.js';
import { Lab } from '../../tools/lab/processes/cluster.js';

/* Clients in several languages work side by side. `npm run chaos -- --fault in-turn --load clients` kills the servers meanwhile. */

buildGoProgram();
const lab = await Lab.start({ servers: 2 });
const loads: Load[] = [];
t.teardown(async () => {
  await Promise.all(loads.map((load) => load.stop()));
  await lab.stop();
});

const endpoints = lab.of('proxy').map(({ grpc }) => grpc);
for (const [name, commandOf] of Object.entries(commands)) {
  const command = commandOf();
  if (typeof command === 'string') t.pass(name, { skip: `${name}: ${command}` });
  else loads.push(new Load(command, endpoints));
}

for (const load of loads) {
  t.test(`${load.name} puts keys, watches, and holds locks`, (t) => t.resolves(load.works(3)));
}

t.test('no put is lost, no event is missing, and no lock has two holders', async (t) => {
  await Promise.all(loads.map((load) => load.rest()));
  t.same(await contradictionsOf(loads, lab.client()), []);
});
