import { counted } from '../../src/base/progress.js';

export { counted, Progress } from '../../src/base/progress.js';

/** `1 key`, `1,234 keys`. */
export function some(count: number, what: string): string {
  return `${counted(count)} ${what}${count === 1 ? '' : 's'}`;
}
