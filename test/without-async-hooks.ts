/*
 * Loaded before tap, which would follow every promise with an async hook in order to blame a stray error on the right subtest.
 * That slows simulations most. Without the hook, such an error still fails its file.
 */
import { type AsyncHook, createHook } from 'node:async_hooks';

Object.getPrototypeOf(createHook({})).enable = function (this: AsyncHook): AsyncHook {
  return this;
};
