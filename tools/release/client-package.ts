/*
 * Builds the npm package keychaindb-client, the client alone and without dependencies: npm run client-package [FOLDER].
 * By default it is made in dist/client-package.
 */
import { buildClient } from './client-folder.js';

const folder = process.argv[2] ?? 'dist/client-package';
await buildClient(folder);
// npm takes `dist/client-package` for a repository on GitHub.
const path = /^[./]/.test(folder) ? folder : `./${folder}`;
process.stdout.write(`${folder} is ready: npm pack ${path}\n`);
