import { KeychainError } from '../../base/errors.js';

/** Milliseconds between two reads of the files. */
const pollMs = 2_000;

/** Reads files again and again while the process runs. @param failed gets each new reason why `read` has rejected */
export function followFiles(read: () => Promise<void>, failed: (message: string) => void): void {
  let reported = '';
  const poll = async (): Promise<void> => {
    const message = await read().then(
      () => '',
      (error: unknown) => KeychainError.from(error).message,
    );
    if (message !== '' && message !== reported) failed(message);
    reported = message;
    setTimeout(poll, pollMs).unref();
  };
  setTimeout(poll, pollMs).unref();
}
