/* Writes the generated files of packaging/. Run it after a change of the chart, the alerts or the dashboard. Needs helm. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { manifest, monitoringFiles, packaging } from './chart-files.js';

const files = { ...monitoringFiles(), 'kubernetes/keychaindb.yaml': manifest() };
for (const [file, text] of Object.entries(files)) writeFileSync(join(packaging, file), text);
