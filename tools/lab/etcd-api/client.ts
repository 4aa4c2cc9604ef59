import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import {
  Client,
  type ClientDuplexStream,
  credentials,
  Metadata,
  type ServiceError,
  status,
} from '@grpc/grpc-js';
import protobuf from 'protobufjs';

/* Speaks etcd's API with the .proto files alone: it shares no generated code with the server that it tests. */

/** A message, with the names of the .proto files. */
export type Fields = Readonly<Record<string, unknown>>;

const protos = fileURLToPath(new URL('../../../../proto/', import.meta.url));
const root = new protobuf.Root();
root.resolvePath = (_origin, target) => join(protos, target);
const files = ['kv', 'watch', 'lease', 'cluster', 'maintenance', 'auth'];
root.loadSync(
  [
    ...files.map((file) => `etcdserverpb/${file}.proto`),
    ...['v3lockpb/lock.proto', 'v3electionpb/election.proto'],
  ],
  { keepCase: true },
);
root.resolveAll();
const packages = ['etcdserverpb', 'v3lockpb', 'v3electionpb'].map(
  (name) => root.lookup(name) as protobuf.Namespace,
);

interface Method {
  readonly path: string;
  serialize(message: Fields): Buffer;
  deserialize(bytes: Buffer): Fields;
}

const shown = { longs: String, enums: String, defaults: true } as const;

function methodsOf(service: protobuf.Service): [string, Method][] {
  return service.methodsArray.map((method) => {
    const request = service.lookupType(method.requestType);
    const response = service.lookupType(method.responseType);
    return [
      method.name,
      {
        path: `/${service.fullName.slice(1)}/${method.name}`,
        serialize: (message) => Buffer.from(request.encode(request.fromObject(message)).finish()),
        deserialize: (bytes) => response.toObject(response.decode(bytes), shown),
      },
    ];
  });
}

const methods = new Map(
  packages
    .flatMap((each) => each.nestedArray)
    .flatMap((each) => (each instanceof protobuf.Service ? methodsOf(each) : [])),
);

export function methodNamed(name: string): Method {
  const method = methods.get(name);
  if (method === undefined) throw new Error(`there is no method ${name}`);
  return method;
}

/** Calls fail after this time. */
const callMs = 20_000;

export class EtcdClient {
  readonly #client: Client;
  /** Sent with each call and stream from now on; '': none. */
  token = '';
  /** As with WithRequireLeader of the Go client. */
  requiresLeader = false;

  constructor(address: string, security = credentials.createInsecure()) {
    const options = { 'grpc.max_receive_message_length': -1 };
    this.#client = new Client(address, security, options);
  }

  /** An error is an answer: `{error: 'NOT_FOUND: …'}`. */
  call(name: string, request: Fields): Promise<Fields> {
    return this.begin(name, request).answer;
  }

  /** A call that its client may give up. */
  begin(name: string, request: Fields): { readonly answer: Promise<Fields>; cancel(): void } {
    const { path, serialize, deserialize } = methodNamed(name);
    const deadline = Date.now() + callMs;
    let cancel = (): void => undefined;
    const answer = new Promise<Fields>((resolve) => {
      const call = this.#client.makeUnaryRequest(
        ...([path, serialize, deserialize, request, this.#metadata, { deadline }] as const),
        (error, answer) => resolve(error === null ? (answer ?? {}) : failure(error)),
      );
      cancel = () => call.cancel();
    });
    return { answer, cancel };
  }

  open(name: string): EtcdStream {
    const { path, serialize, deserialize } = methodNamed(name);
    return new EtcdStream(
      this.#client.makeBidiStreamRequest(path, serialize, deserialize, this.#metadata),
    );
  }

  get #metadata(): Metadata {
    const metadata = new Metadata();
    if (this.token !== '') metadata.set('token', this.token);
    if (this.requiresLeader) metadata.set('hasleader', 'true');
    return metadata;
  }

  close(): void {
    this.#client.close();
  }
}

function failure(error: ServiceError): Fields {
  return { error: `${status[error.code]}: ${error.details}` };
}

export class EtcdStream {
  readonly #call: ClientDuplexStream<Fields, Fields>;
  readonly #messages: (Fields | 'end')[] = [];
  #arrived: () => void = () => undefined;

  constructor(call: ClientDuplexStream<Fields, Fields>) {
    this.#call = call;
    const add = (message: Fields | 'end'): void => {
      this.#messages.push(message);
      this.#arrived();
    };
    call.on('data', add);
    call.on('end', () => add('end'));
    call.on('error', (error: ServiceError) => {
      call.removeAllListeners('end');
      // A balancer cancels a stream when its server dies.
      if (error.code !== status.CANCELLED || !/on client/.test(error.details)) add(failure(error));
    });
  }

  send(message: Fields): void {
    this.#call.write(message);
  }

  halfClose(): void {
    this.#call.end();
  }

  cancel(): void {
    this.#call.cancel();
  }

  /** The messages that nobody has read yet, once there are as many as expected. A surplus message shows up in the next read. */
  async read(expected: number): Promise<readonly (Fields | 'end')[]> {
    while (this.#messages.length < expected) {
      await new Promise<void>((resolve) => {
        this.#arrived = resolve;
      });
    }
    return this.#messages.splice(0);
  }
}

/** Two systems that get the same requests. */
export interface Systems {
  readonly ours: EtcdClient;
  readonly theirs: EtcdClient;
}
