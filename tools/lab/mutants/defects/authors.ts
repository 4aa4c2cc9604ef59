import { type Mutant, one } from './mutant.js';

export const authors: readonly Mutant[] = [
  one(
    'authors: the envelope lacks the author',
    'A1',
    'chain/protocol/draft.ts',
    'author: write.author,',
    'author: undefined,',
  ),
  one(
    'authors: two users at one address share an author',
    'A1',
    'chain/requests/authors.ts',
    'known.user === user && ',
    '',
  ),
  one(
    'authors: the clients of one proxy share an author',
    'A2',
    'chain/requests/authors.ts',
    'a?.address === b?.address && ',
    '',
  ),
  one(
    'authors: a client states its own sender',
    'A2',
    'proxy/routing/core.ts',
    'sender: pending.sender',
    'sender: pending.operation.sender ?? pending.sender',
  ),
  one(
    'authors: a second attempt lacks the sender',
    'A3',
    'proxy/routing/core.ts',
    'sender: pending.sender',
    'sender: pending.history.begun === 1 ? pending.sender : undefined',
  ),
  one(
    'authors: a node believes any peer',
    'A2',
    'chain/requests/authors.ts',
    'if (isOfProxy) return',
    'if (isOfProxy || peer) return',
  ),
  one(
    'authors: a relay hides its caller',
    'A2',
    'proxy/relay.ts',
    'isOfProxy ? request : markedWith',
    'isOfProxy || peer ? request : markedWith',
  ),
  one(
    'authors: a sender states the user',
    'A1',
    'model/operations/author.ts',
    'user: user?.slice(0, nameMax)',
    'user: sender?.user ?? user?.slice(0, nameMax)',
  ),
  one(
    'authors: history shows them to every user',
    'A4',
    'chain/requests/reads.ts',
    'withAuthor && seesAuthors(',
    'withAuthor || seesAuthors(',
  ),
  one(
    'authors: a watch shows them to every user',
    'A4',
    'chain/watches/feed.ts',
    "origin === 'author' ?",
    "origin !== '' ?",
  ),
];
