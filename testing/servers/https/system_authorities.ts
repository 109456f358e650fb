/**
 * Another store of authorities for the system, for as long as a test takes.
 *
 * @module
 */

/**
 * Makes a file the system's store. Only for suites whose files run one after the other: the environment is the process's.
 *
 * @param file PEM; it may change meanwhile
 * @param test What runs meanwhile
 */
export async function withSystemAuthorities(file: string, test: () => Promise<void>): Promise<void> {
  const before = ["SSL_CERT_FILE", "SSL_CERT_DIR"].map((name) => [name, Deno.env.get(name)] as const);
  Deno.env.set("SSL_CERT_FILE", file);
  Deno.env.delete("SSL_CERT_DIR");
  try {
    await test();
  } finally {
    for (const [name, value] of before) {
      if (value === undefined) Deno.env.delete(name);
      else Deno.env.set(name, value);
    }
  }
}
