import { execFileSync } from 'node:child_process';
import { mkdirSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { version } from '../../src/base/version.js';
import { type Architecture, architectures, root } from './release-folder.js';

const completions = {
  bash: 'usr/share/bash-completion/completions/keychaindb',
  zsh: 'usr/share/zsh/vendor-completions/_keychaindb',
  fish: 'usr/share/fish/vendor_completions.d/keychaindb.fish',
};

/** Packs the folder of a release, and puts the .deb beside it. */
export function buildDeb(folder: string, arch: Architecture): void {
  const tree = `${folder}.debian`;
  const read = (file: string): string => readFileSync(join(folder, file), 'utf8');
  const place = (file: string): string => {
    mkdirSync(dirname(join(tree, file)), { recursive: true });
    return join(tree, file);
  };
  execFileSync('cp', ['-al', folder, place('usr/lib/keychaindb')]);
  symlinkSync('../lib/keychaindb/keychaindb', place('usr/bin/keychaindb'));
  const kibibytes = Number.parseInt(execFileSync('du', ['-sk', folder], { encoding: 'utf8' }), 10);
  const fields = `Version: ${version()}\nArchitecture: ${architectures[arch].debian}\nInstalled-Size: ${kibibytes}\n`;
  const files = {
    'DEBIAN/control': read('packaging/debian/control') + fields,
    'DEBIAN/conffiles': '/etc/keychaindb/server.json\n',
    'etc/keychaindb/server.json': read('packaging/debian/server.json'),
    // The unit begins with the steps of an installation by hand. The PATH may still have one from npm.
    'usr/lib/systemd/system/keychaindb.service': read('packaging/systemd/keychaindb.service')
      .replace(/^(#.*\n)+/, '')
      .replace('/usr/bin/env keychaindb', '/usr/bin/keychaindb'),
    'usr/lib/sysusers.d/keychaindb.conf': 'u keychaindb - KeychainDB /var/lib/keychaindb\n',
    'usr/share/doc/keychaindb/copyright': `${read('LICENSE')}\n${read('NOTICES.md')}`,
  };
  for (const [file, text] of Object.entries(files)) writeFileSync(place(file), text);
  for (const script of ['postinst', 'prerm', 'postrm'])
    writeFileSync(place(`DEBIAN/${script}`), read(`packaging/debian/${script}`), { mode: 0o755 });
  for (const [shell, file] of Object.entries(completions))
    writeFileSync(place(file), completionFor(shell));
  execFileSync('dpkg-deb', [
    '--root-owner-group',
    '-Zgzip',
    '-z6',
    '--build',
    tree,
    dirname(folder),
  ]);
  rmSync(tree, { recursive: true });
}

function completionFor(shell: string): string {
  const script = execFileSync(join(root, 'keychaindb'), ['completion', shell], {
    encoding: 'utf8',
  });
  // zsh runs the file at the first Tab, which must complete, too.
  return shell === 'zsh' ? `#compdef keychaindb\n${script}_bash_complete -F _keychaindb\n` : script;
}
