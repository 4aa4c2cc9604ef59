/* A rolling upgrade from each release, while no client writes. test/ci/releases has the other ways. */
import t from 'tap';
import { needsHistory, type Release, releases } from '../support/release-builds.js';
import { keepsEverything } from '../support/release-upgrades.js';

for (const release of Object.keys(releases) as Release[]) {
  t.test(`a cluster of ${release} is upgraded at rest`, needsHistory, (t) =>
    keepsEverything(t, release, 'upgraded at rest'),
  );
}
