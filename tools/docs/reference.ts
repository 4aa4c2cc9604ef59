import type { Command } from 'commander';
import { buffersPage } from './buffers.js';
import { clientPage } from './client.js';
import { commandsPage } from './commands.js';
import { errorsPage } from './errors.js';
import { httpPage } from './http.js';
import { metricsPage } from './metrics.js';
import { nodeFieldsPage } from './node-fields.js';

export const referenceDir = new URL('../../../docs/reference/', import.meta.url);

/** The pages of docs/reference, by file name. The caller passes the command line, as `src/cmd` imports `tools`. */
export const referencePages: Readonly<
  Record<string, (program: Command) => string | Promise<string>>
> = {
  'buffers.md': buffersPage,
  'client.md': clientPage,
  'commands.md': commandsPage,
  'errors.md': errorsPage,
  'http.md': httpPage,
  'metrics.md': metricsPage,
  'node-fields.md': nodeFieldsPage,
};
