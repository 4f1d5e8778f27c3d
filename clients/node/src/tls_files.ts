/** Makes TLS contexts from PEM files, and follows the renewal of those files. */
import { createPrivateKey, X509Certificate } from 'node:crypto';
import { readFileSync, statSync } from 'node:fs';
import { isAbsolute, sep } from 'node:path';
import { createSecureContext, type SecureContext } from 'node:tls';

import { describe } from './errors';

/** The CA, certificate and key of a client. */
export class TlsFiles {
  readonly #paths: (string | undefined)[];
  readonly #renewable: string[] = [];
  readonly #contents = new Map<string | undefined, Buffer>();
  #context: SecureContext;
  #readError = '';
  #loadError = '';

  constructor(ca?: string, cert?: string, key?: string) {
    try {
      // The paths must survive chdir(). Symbolic links are not resolved, because a renewal may replace them.
      const isRelative = (file: unknown): boolean => typeof file === 'string' && file !== '' && !isAbsolute(file);
      this.#paths = [ca, cert, key].map((file) => (isRelative(file) ? [process.cwd(), file].join(sep) : file));
      for (const path of new Set(this.#paths)) {
        if (!path) continue;
        this.#contents.set(path, readFileSync(path));
        if (statSync(path).isFile()) this.#renewable.push(path); // A pipe can be read only once.
      }
      this.#context = this.#load();
    } catch (error) {
      throw new TypeError(`cannot load the TLS files: ${describe(error)}`);
    }
  }

  /** Says why the current files are not in use, or is empty. */
  get error(): string {
    return this.#readError || this.#loadError;
  }

  /** Returns the context for a new connection. It is the previous one if the files cannot be used together. */
  context(): SecureContext {
    if (this.#readAgain()) {
      try {
        // Node.js accepts a CA file without certificates, as one is while it is being written, and then trusts nobody.
        const ca = this.#contents.get(this.#paths[0]);
        if (ca && !ca.includes('-----END ')) throw new Error('the CA file contains no PEM certificates');
        this.#context = this.#load();
        this.#loadError = '';
      } catch (error) {
        this.#loadError = describe(error);
      }
    }
    return this.#context;
  }

  /** Returns true if a file has changed. One that cannot be read keeps its previous contents. */
  #readAgain(): boolean {
    let changed = false;
    this.#readError = '';
    for (const path of this.#renewable) {
      try {
        const data = readFileSync(path);
        changed ||= !this.#contents.get(path)?.equals(data);
        this.#contents.set(path, data);
      } catch (error) {
        this.#readError = describe(error);
      }
    }
    return changed;
  }

  #load(): SecureContext {
    const [ca, cert, key] = this.#paths.map((path) => this.#contents.get(path));
    const context = createSecureContext({ ca, cert, key });
    // OpenSSL compares a key with the certificate only if both are of the same type.
    if (cert && key && !new X509Certificate(cert).checkPrivateKey(createPrivateKey(key))) {
      throw new Error('the key does not match the certificate');
    }
    return context;
  }
}
