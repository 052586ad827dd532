// Keeps the last checkpoint of each incomplete replay in the browser, and offers to resume from it. It outlasts the page and the nodes.
// Unlike console.js, this script is not deferred: the page of a replay loads for as long as the replay runs.
"use strict";
{
  const { id, user } = document.currentScript.dataset;
  const prefix = JSON.stringify([user, location.pathname]);
  const load = (key) => JSON.parse(localStorage.getItem(key)) ?? { retries: {} };
  const save = (fields) => localStorage.setItem(prefix + id, JSON.stringify({ ...load(prefix + id), ...fields, time: new Date() }));

  // The page may be closed before its first line arrives.
  document.addEventListener("submit", ({ target: form }) => {
    if (form.elements.ticket && !form.elements.at) save({ ticket: form.elements.ticket.value, at: "", title: form.querySelector("button").textContent });
  });

  const observe = (node) => {
    if (node.matches?.(".checkpoint button")) {
      save({ ticket: node.form.elements.ticket.value, at: node.value });
    } else if (node.matches?.("main > .retry a")) {
      save({ retries: { ...load(prefix + id).retries, [node.href]: node.previousSibling.textContent } });
    } else if (node.dataset?.replayed) {
      localStorage.removeItem(prefix + node.dataset.replayed);
    }
  };
  new MutationObserver((changes) => changes.forEach((change) => change.addedNodes.forEach(observe))).observe(document, { childList: true, subtree: true });

  const element = (tag, properties, ...children) => {
    const e = Object.assign(document.createElement(tag), properties);
    e.append(...children);
    return e;
  };

  const offer = (key) => {
    const { ticket, at, title, time, retries } = load(key);
    const text = `“${title ?? "Replay"}” had not finished at ${time.slice(0, 19).replace("T", " ")} UTC. A new replay may repeat its records.`;
    const dismiss = () => {
      localStorage.removeItem(key);
      section.remove();
    };
    const section = element("section", { className: "incomplete" },
      element("p", { className: "banner warn" }, element("b", {}, "Incomplete replay"), " ", element("span", {}, text)),
      ...Object.entries(retries).map(([href, label]) => element("p", {}, label, element("a", { href }, "retry"))),
      element("form", { action: location.pathname, method: "post" }, element("div", { className: "fields" },
        ...Object.entries({ ticket, at }).map(([name, value]) => element("input", { type: "hidden", name, value })),
        element("button", { className: "primary" }, "Resume"), element("button", { type: "button", onclick: dismiss }, "Dismiss"))));
    document.getElementById("errors").after(section);
  };
  document.addEventListener("DOMContentLoaded", () => Object.keys(localStorage).filter((key) => key.startsWith(prefix) && key !== prefix + id).forEach(offer));
}
