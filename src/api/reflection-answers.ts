import { createFileRegistry, type DescFile, fromBinary, toBinary } from '@bufbuild/protobuf';
import { FileDescriptorProtoSchema, FileDescriptorSetSchema } from '@bufbuild/protobuf/wkt';
import { status } from '@grpc/grpc-js';
import { descriptors as ofEtcd } from '../gen/etcdserverpb/descriptors.js';
import type {
  ServerReflectionRequest,
  ServerReflectionResponse,
} from '../gen/grpc/reflection/v1/reflection.js';
import { descriptors as own } from '../gen/keychaindb/v1/descriptors.js';

type Answer = NonNullable<ServerReflectionResponse['messageResponse']>;

const registries = [own, ofEtcd].map((text) =>
  createFileRegistry(fromBinary(FileDescriptorSetSchema, Buffer.from(text, 'base64'))),
);

/** @param services their full names */
export function answerTo(
  request: ServerReflectionRequest,
  services: readonly string[],
): ServerReflectionResponse {
  return {
    validHost: request.host,
    originalRequest: request,
    messageResponse: answer(request, services),
  };
}

function answer({ messageRequest }: ServerReflectionRequest, names: readonly string[]): Answer {
  switch (messageRequest?.$case) {
    case 'listServices':
      return {
        $case: 'listServicesResponse',
        value: { service: names.map((name) => ({ name })) },
      };
    case 'fileByFilename':
      return described(fileCalled(messageRequest.value), messageRequest.value);
    case 'fileContainingSymbol':
      return described(fileWith(messageRequest.value), messageRequest.value);
    case 'allExtensionNumbersOfType': {
      const { value } = messageRequest;
      if (fileWith(value) === undefined) return described(undefined, value);
      const none = { baseTypeName: value, extensionNumber: [] };
      return { $case: 'allExtensionNumbersResponse', value: none };
    }
    case 'fileContainingExtension':
      return described(undefined, 'an extension');
    default:
      return refused(status.INVALID_ARGUMENT, 'the request is empty');
  }
}

function fileCalled(name: string): DescFile | undefined {
  return registries.map((registry) => registry.getFile(name)).find(Boolean);
}

/** The file of a service, a message or an enum; or of the service that has a method, or the message that has a field. */
function fileWith(symbol: string): DescFile | undefined {
  const parent = symbol.slice(0, symbol.lastIndexOf('.'));
  for (const name of [symbol, parent]) {
    for (const registry of registries) {
      const found = registry.get(name);
      if (found !== undefined && 'file' in found) return found.file;
    }
  }
  return undefined;
}

function described(file: DescFile | undefined, name: string): Answer {
  if (file === undefined) return refused(status.NOT_FOUND, `${name} is not known here`);
  const bytes = toBinary(FileDescriptorProtoSchema, file.proto);
  return { $case: 'fileDescriptorResponse', value: { fileDescriptorProto: [bytes] } };
}

function refused(errorCode: number, errorMessage: string): Answer {
  return { $case: 'errorResponse', value: { errorCode, errorMessage } };
}
