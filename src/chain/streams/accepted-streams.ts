import type { Acceptor, Channel } from '../../rpc/streams/channel.js';

const why = 'this incarnation is over';

/** The streams that others opened. They close with the incarnation, because the next one would not receive their messages. */
export class AcceptedStreams {
  readonly #channels = new Set<Pick<Channel<never>, 'close'>>();
  #isClosed = false;

  track<Out, In>(accept: Acceptor<Out, In>): Acceptor<Out, In> {
    return (channel) => {
      if (this.#isClosed) channel.close(why);
      const handler = accept(channel);
      this.#channels.add(channel);
      return {
        message: (message) => handler.message(message),
        // Without this method the channel closes when the other end sends nothing more.
        ...(handler.finished && { finished: () => handler.finished?.() }),
        closed: (reason) => {
          this.#channels.delete(channel);
          handler.closed(reason);
        },
      };
    };
  }

  close(): void {
    this.#isClosed = true;
    for (const channel of this.#channels) channel.close(why);
  }
}
