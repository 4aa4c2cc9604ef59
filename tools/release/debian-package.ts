import { execFileSync } from 'node:child_process';
import { mkdirSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { gzipSync } from 'node:zlib';
import { version } from '../../src/base/version.js';
import { type Architecture, architectures, root } from './release-folder.js';

const completions = {
  bash: 'usr/share/bash-completion/completions/keychaindb',
  zsh: 'usr/share/zsh/vendor-completions/_keychaindb',
  fish: 'usr/share/fish/vendor_completions.d/keychaindb.fish',
};

/** Packs the folder of a release, and puts the .deb beside it. It changes the modes of the folder's files. */
export function buildDeb(folder: string, arch: Architecture): void {
  const tree = `${folder}.debian`;
  const read = (file: string): string => readFileSync(join(folder, file), 'utf8');
  const place = (file: string): string => {
    mkdirSync(dirname(join(tree, file)), { recursive: true });
    return join(tree, file);
  };
  execFileSync('cp', ['-al', folder, place('usr/lib/keychaindb')]);
  // An executable script would depend on the system's Node. The launcher gives each to the Node within.
  const programs = ['!', '-path', './keychaindb', '!', '-path', './runtime/node'];
  execFileSync('find', ['.', '-type', 'f', ...programs, '-exec', 'chmod', 'a-x', '{}', '+'], {
    cwd: place('usr/lib/keychaindb'),
  });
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
    'usr/share/doc/keychaindb/copyright': `${read('LICENSE')}\nThe licences of the software within are in /usr/lib/keychaindb/NOTICES.md.\n`,
    'usr/share/doc/keychaindb/changelog.gz': gzipSync(
      changelogOf(read('packaging/debian/control')),
      { level: 9 },
    ),
    'usr/share/lintian/overrides/keychaindb': read('packaging/debian/lintian-overrides'),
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

function changelogOf(control: string): string {
  const maintainer = /^Maintainer: (.*)$/m.exec(control)?.[1];
  const date = new Date().toUTCString().replace('GMT', '+0000');
  const change = 'See /usr/lib/keychaindb/CHANGELOG.md.';
  return `keychaindb (${version()}) unstable; urgency=medium\n\n  * ${change}\n\n -- ${maintainer}  ${date}\n`;
}

function completionFor(shell: string): string {
  const script = execFileSync(join(root, 'keychaindb'), ['completion', shell], {
    encoding: 'utf8',
  });
  // zsh runs the file at the first Tab, which must complete, too.
  return shell === 'zsh' ? `#compdef keychaindb\n${script}_bash_complete -F _keychaindb\n` : script;
}
