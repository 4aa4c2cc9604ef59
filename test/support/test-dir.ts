import type { Test } from 'tap';

/**
 * `t.testdir` for the files of a running process: the directory is removed after all teardowns of the test. tap runs the
 * teardowns first only if one was registered before the directory was made.
 */
export function testDir(t: Test, content?: Parameters<Test['testdir']>[0]): string {
  t.teardown(() => undefined);
  return t.testdir(content);
}
