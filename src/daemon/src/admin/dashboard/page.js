// Replaces the content every five seconds, without the flicker of a reload. Without this script, the page reloads itself.
"use strict";
async function renew() {
  const main = document.querySelector("main");
  // Who types or marks text is not disturbed.
  const busy = document.activeElement?.id === "node" || !window.getSelection().isCollapsed;
  if (!document.hidden && !busy) {
    try {
      // A server that hangs must not look like one that is well.
      const answer = await fetch(location.href, { signal: AbortSignal.timeout(4000) });
      const page = new DOMParser().parseFromString(await answer.text(), "text/html");
      const next = page.querySelector("main");
      if (!answer.ok || !next) throw new Error("no page");
      main.replaceWith(next);
      document.title = page.title;
      document.querySelector("#silent").hidden = true;
    } catch {
      document.querySelector("#silent").hidden = false;
    }
  }
  setTimeout(renew, 5000);
}
setTimeout(renew, 5000);
