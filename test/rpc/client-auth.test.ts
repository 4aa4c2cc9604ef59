import t from 'tap';
import { needsCertificate } from '../../src/rpc/client-auth.js';

t.test('a CA alone demands a certificate, unless the cluster is older than 0.4.0', async (t) => {
  t.equal(needsCertificate('unset', true), true);
  t.equal(needsCertificate('unset', false), false);
  t.equal(needsCertificate('unset', undefined), undefined, 'nobody is admitted before a view');
});
