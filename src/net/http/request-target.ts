/**
 * The path and query of a request line. A client may send a whole URL, as to a forward proxy (RFC 9112, 3.2.2): every server has
 * to take it.
 */
export function originForm(target: string): string {
  if (target.startsWith('/')) return target;
  const [url = '', ...rest] = /^https?:\/\/[^/?]*(.*)$/i.exec(target) ?? [];
  if (url === '') return target;
  const [path = ''] = rest;
  return path.startsWith('/') ? path : `/${path}`;
}
