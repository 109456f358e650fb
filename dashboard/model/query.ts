/** Returns a query parameter of a page's URL, or undefined if the parameter is missing or blank. */
export function queryOf(url: URL, name: string): string | undefined {
  return url.searchParams.get(name)?.trim() || undefined;
}
