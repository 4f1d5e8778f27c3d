/** Parses the addresses of nodes, and prepares their logins and TLS settings. */
import { isIP, isIPv4 } from 'node:net';
import { checkServerIdentity, type ConnectionOptions } from 'node:tls';

import { integer } from './arguments';
import { type Argument, encode, option } from './protocol';
import { TlsFiles } from './tls_files';

/** An option takes precedence over the URL, and the URL over the environment. */
export interface EndpointOptions {
  /** The default is $SYNAXIS_USER, or else the user `default`. */
  user?: string;
  /** The default is $SYNAXIS_PASSWORD. */
  password?: string;
  /** From 0, the default, to 15. It must agree with the URL. */
  database?: number;
  /** CLIENT LIST shows this name for each connection. */
  clientName?: string;
  /** Any other TLS option, or an address with rediss://, also turns TLS on. */
  tls?: boolean;
  /** A PEM file. The default is $SYNAXIS_TLS_CA, or else the authorities that Node.js trusts. */
  tlsCa?: string;
  /** A PEM file with the client's certificate, if the nodes require one. */
  tlsCert?: string;
  /** A PEM file with its key. The default is the file `tlsCert`. */
  tlsKey?: string;
  /** The name that certificates must have. The default is $SYNAXIS_TLS_SERVER_NAME, or else each node's host. */
  tlsServerName?: string;
}

/** All that is needed to connect to one node and to log in. */
export interface Endpoint {
  host: string;
  port: number;
  label: string;
  tls: { files: TlsFiles; options: ConnectionOptions } | undefined;
  /** Returns the first commands of a connection. As a function, it hides the password from console.log(). */
  login: () => Argument[][];
}

/** The variables that provide the defaults of the options. */
export type Environment = Readonly<Record<string, string | undefined>>;

interface Address {
  host: string;
  port: number;
  wantsTls?: boolean;
  user?: string;
  password?: string;
  database?: number;
}

const DEFAULT_PORT = 7379;
const DATABASE_MAX = 15;
const PREFIX = /(?<scheme>rediss?):\/\/(?:(?<user>[^:]*):(?<password>.*)@)?/;
const PLACE = /(?:\[(?<ipv6>[\w:.%-]+)\]|(?<name>[\w.-]+))(?::(?<port>\d+))?(?:\/(?<database>\d*))?/;
const ADDRESS = new RegExp(`^(?:${PREFIX.source})?${PLACE.source}$`);

function percentDecoded(text: string | undefined): string | undefined {
  try {
    return text ? decodeURIComponent(text) : undefined;
  } catch {
    throw new TypeError('the user and the password in a URL must be percent-encoded');
  }
}

function parseAddress(text: string, index: number): Address {
  if (isIP(text)) return { host: text, port: DEFAULT_PORT };
  const parts = ADDRESS.exec(text)?.groups ?? {};
  const host = parts.ipv6 ?? parts.name;
  const port = Number(parts.port ?? DEFAULT_PORT);
  if (!host || port < 1 || port > 65535) {
    // Any part of a malformed address could be a password, so the message does not repeat it.
    throw new TypeError(`address ${index + 1} is not host[:port] or redis[s]://[[user]:password@]host[:port][/db]`);
  }
  return {
    host,
    port,
    wantsTls: parts.scheme === 'rediss',
    user: percentDecoded(parts.user),
    password: percentDecoded(parts.password),
    database: parts.database ? Number(parts.database) : undefined,
  };
}

/** Returns the value of a setting that applies to all nodes, and may be repeated. */
function agreed<K extends keyof Address>(name: K, sources: Partial<Address>[]): Partial<Address>[K] {
  const values = new Set(sources.map((source) => source[name]).filter((value) => value !== undefined));
  if (values.size > 1) throw new TypeError(`different ${name}s are given`);
  return [...values][0];
}

function loginCommands(addresses: Address[], options: EndpointOptions, env: Environment): Argument[][] {
  const user = options.user ?? agreed('user', addresses) ?? env.SYNAXIS_USER;
  const given = options.password ?? agreed('password', addresses) ?? env.SYNAXIS_PASSWORD ?? '';
  const password = given.replace(/[\r\n]+$/, ''); // A password that was read from a file may end with a newline.
  const database = integer('database', agreed('database', [options, ...addresses]) ?? 0, 0, DATABASE_MAX);
  const auth = user || password ? ['AUTH', user || 'default', password] : [];
  // HELLO is sent even without a password, so that no command is written to a node that is already frozen.
  const hello = ['HELLO', 2, ...auth, ...option('SETNAME', options.clientName)].map(encode);
  return database ? [hello, ['SELECT', String(database)]] : [hello];
}

function isLoopback(host: string): boolean {
  return host === 'localhost' || host === '::1' || (isIPv4(host) && host.startsWith('127.'));
}

/** Returns a function that gives the TLS settings for a host, or undefined if TLS is off. */
function tlsSettings(
  wanted: boolean, options: EndpointOptions, env: Environment,
): ((host: string) => Endpoint['tls']) | undefined {
  const ca = options.tlsCa || env.SYNAXIS_TLS_CA;
  const serverName = options.tlsServerName || env.SYNAXIS_TLS_SERVER_NAME;
  if (typeof (options.tls ?? false) !== 'boolean') throw new TypeError('tls must be a boolean: see tlsCa and tlsCert');
  if (options.tlsKey && !options.tlsCert) throw new TypeError('tlsKey needs tlsCert');
  if (!(wanted || options.tls || ca || options.tlsCert || serverName)) return undefined;
  const files = new TlsFiles(ca, options.tlsCert, options.tlsKey ?? options.tlsCert);
  return (host) => {
    const name = serverName || host;
    // Certificates seldom list loopback addresses, and the caller's own CA signs only those that the caller trusts.
    const acceptsAnyName = ca && !serverName && isLoopback(host);
    const checks: ConnectionOptions = {
      rejectUnauthorized: true,
      servername: isIP(name) ? undefined : name,
      checkServerIdentity: (_, certificate) => (acceptsAnyName ? undefined : checkServerIdentity(name, certificate)),
    };
    return { files, options: checks };
  };
}

/** Returns at least one endpoint. */
export function parseEndpoints(
  nodes: string | readonly string[], options: EndpointOptions, env: Environment,
): Endpoint[] {
  const text = [nodes].flat().join(',');
  if (!text) throw new TypeError('no nodes are given: pass their addresses, or set SYNAXIS_NODES');
  const addresses = text.split(',').map((part, index) => parseAddress(part.trim(), index));
  const login = loginCommands(addresses, options, env);
  const tlsOf = tlsSettings(addresses.some((address) => address.wantsTls), options, env);
  return addresses.map(({ host, port }) => {
    const label = host.includes(':') ? `[${host}]:${port}` : `${host}:${port}`;
    return { host, port, label, tls: tlsOf?.(host), login: () => login };
  });
}
