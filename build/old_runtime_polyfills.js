/*
 * Runs before every compiled program. It gives an older base runtime what the programs take from Deno 2.9, and does
 * nothing on a newer one.
 */
if (/^2\.[0-8]\./.test(Deno.version.deno)) {
  // The older runtime warns on standard error of a deprecated module that it has loaded itself, and cron would mail that.
  globalThis.process.noDeprecation = true;
  /* A datagram socket without a path, which can only send: the older runtime would bind it to a file "undefined". */
  const { listenDatagram } = Deno;
  if (typeof listenDatagram === "function") {
    Deno.listenDatagram = (options) => {
      if (options.transport !== "unixpacket" || options.path !== undefined) return listenDatagram(options);
      const path = `/tmp/notify-${Deno.pid}-${crypto.randomUUID()}`;
      const socket = listenDatagram({ ...options, path });
      Deno.removeSync(path);
      return socket;
    };
  }
  /*
   * A lock that is not waited for. Here it is waited for a moment; a lock that comes later goes with the file, which
   * whoever did not get it closes.
   */
  Deno.FsFile.prototype.tryLock ??= async function (exclusive) {
    let timer;
    const late = new Promise((resolve) => timer = setTimeout(() => resolve(false), 300));
    const locked = this.lock(exclusive).then(() => true);
    try {
      return await Promise.race([locked, late]);
    } finally {
      clearTimeout(timer);
    }
  };
  /*
   * The older runtime collects a signal from `AbortSignal.any()` even while it has listeners, which then never hear of an
   * abort. Here the signals that it depends on keep it alive, until it aborts or its last listener is removed.
   */
  const { any } = AbortSignal;
  const rootsOf = new WeakMap();
  const keptBy = new WeakMap();
  AbortSignal.any = (sources) => {
    const signal = any.call(AbortSignal, sources);
    // A source that is itself combined can be collected too, so it cannot keep anything alive.
    const roots = sources.flatMap((source) => rootsOf.get(source) ?? [source]);
    rootsOf.set(signal, roots);
    const listeners = new Set();
    const update = () => {
      for (const root of roots) {
        if (!keptBy.has(root)) keptBy.set(root, new Set());
        if (listeners.size > 0 && !signal.aborted) keptBy.get(root).add(signal);
        else keptBy.get(root).delete(signal);
      }
    };
    const add = signal.addEventListener.bind(signal);
    const remove = signal.removeEventListener.bind(signal);
    signal.addEventListener = (type, listener, options) => {
      add(type, listener, options);
      add("abort", update);
      listeners.add(listener);
      update();
    };
    signal.removeEventListener = (type, listener, options) => {
      remove(type, listener, options);
      listeners.delete(listener);
      if (listeners.size === 0) remove("abort", update);
      update();
    };
    return signal;
  };
}
