// Keeps the page current and makes its Copy buttons work. Everything else works without a script.

const { pollMs, timeoutMs } = document.body.dataset;
const offline = document.getElementById("offline");
const spoken = document.getElementById("spoken");
let answeredAt = new Date();
let etag = null;
let isAsking = false;

const keyOf = (node) => `${node.nodeName} ${node.id || node.dataset?.key || ""}`;

/**
 * Updates `node` to match `wanted`. It changes only what differs, so focus, selection, scrolling and a screen reader's
 * position survive.
 */
function patch(node, wanted) {
  if (node.isEqualNode(wanted) || node.nodeName === "FORM") return;
  if (node.nodeType !== Node.ELEMENT_NODE) {
    node.nodeValue = wanted.nodeValue;
    return;
  }
  for (const name of node.getAttributeNames()) {
    if (name !== "open" && !wanted.hasAttribute(name)) node.removeAttribute(name);
  }
  for (const { name, value } of wanted.attributes) {
    if (node.getAttribute(name) !== value) node.setAttribute(name, value);
  }
  let next = node.firstChild;
  const removeUpTo = (end) => {
    while (next !== end) {
      const gone = next;
      next = next.nextSibling;
      gone.remove();
    }
  };
  for (const child of [...wanted.childNodes]) {
    let match = next;
    // Search ahead only for elements. Skipping ahead to matching white space would discard the elements in between.
    while (match && keyOf(match) !== keyOf(child)) match = child instanceof Element ? match.nextSibling : null;
    if (match) {
      removeUpTo(match);
      next = match.nextSibling;
      patch(match, child);
    } else node.insertBefore(child, next);
  }
  removeUpTo(null);
}

/** Fetches the page again and applies the changes. Returns a message if the server's answer is not a page. */
async function update() {
  const response = await fetch(location.href, {
    headers: etag ? { "if-none-match": etag } : {},
    cache: "no-store",
    redirect: "manual",
    signal: AbortSignal.timeout(Number(timeoutMs)),
  });
  if (response.status === 304) return;
  if (response.headers.has("x-fleet-key")) {
    return "The dashboard has restarted; open the new address that 'fleetctl dashboard' printed.";
  }
  const fresh = new DOMParser().parseFromString(await response.text(), "text/html");
  // The dashboard's own refusal is a page, which replaces what a revoked access rule has shown.
  if (!fresh.querySelector("body > #page")) {
    const isLoggedOut = response.type === "opaqueredirect" || [401, 403].includes(response.status);
    return isLoggedOut
      ? "Your login has ended; reload the page."
      : `The server answers with status ${response.status}.`;
  }
  // A command that was running has ended, and the page of its result does not poll.
  if (!fresh.body.dataset.pollMs) return location.reload();
  patch(document.getElementById("page"), fresh.getElementById("page"));
  etag = response.headers.get("etag");
  if (document.title !== fresh.title) spoken.textContent = document.title = fresh.title;
}

async function refresh() {
  if (document.hidden || isAsking) return;
  isAsking = true;
  // After a sleep or in a tab that was hidden, the page is old until the answer arrives.
  if (!offline.textContent && Date.now() - answeredAt > 2 * timeoutMs) showProblem("Catching up…");
  const problem = await update().catch(() => "The dashboard does not answer; this page keeps trying.");
  if (!problem) answeredAt = new Date();
  showProblem(problem);
  isAsking = false;
}

function showProblem(problem) {
  const text = problem ? `Out of date since ${answeredAt.toUTCString().slice(5, -4)} UTC. ${problem}` : "";
  if (offline.textContent !== text) offline.textContent = text;
}

if (pollMs) {
  setInterval(refresh, Number(pollMs));
  document.addEventListener("visibilitychange", refresh);
}

document.addEventListener("click", async ({ target }) => {
  if (!target.matches("[data-copy]")) return;
  const code = target.previousElementSibling;
  try {
    await navigator.clipboard.writeText(code.textContent);
    spoken.textContent = target.textContent = "Copied";
  } catch {
    // Browsers offer the clipboard only over HTTPS and on loopback.
    getSelection().selectAllChildren(code);
    spoken.textContent = target.textContent = "Selected";
  }
  setTimeout(() => target.textContent = "Copy", 2_000);
});
