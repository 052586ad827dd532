// The console works without JavaScript. This file adds streaming search, live tail, expandable records, live filters, automatic refresh,
// local time, chart tooltips, keyboard shortcuts and copying. Record contents arrive as HTML that the server has escaped.
"use strict";

const maxRows = 500; // of a live tail
const maxRowsInFlood = 100; // while rows come all the time: each picture costs the browser by the length of the list
const maxSelectedInURL = 200; // nginx rejects a URL above 8 KiB
const maxReconnects = 15; // without progress, after which the user decides
const reconnectDelay = 2000;

const all = (selector, root = document) => Array.from(root.querySelectorAll(selector));

function make(tag, text, properties = {}) {
  const element = Object.assign(document.createElement(tag), properties);
  element.textContent = text;
  return element;
}

// pageAt gets another page of the console, to take a part of it.
async function pageAt(address, signal) {
  const answer = await fetch(address, { signal, headers: { Accept: "text/html" } }); // so that an ended session redirects to the login
  if (answer.redirected && new URL(answer.url).pathname === "/login") {
    location.reload(); // the session has ended
  }
  return new DOMParser().parseFromString(await answer.text(), "text/html");
}

// A search lists the records up to the end offsets at which it began, and its live tail those after them. Load more extends the list
// downwards and the tail upwards, each from the cursor of its last update, so nothing is skipped and nothing comes twice.
function search(box) {
  const [progress, status, caution] = ["progress", "[role=status]", ".caution"].map((selector) => box.querySelector(selector));
  const [going, following] = [box.querySelector("[data-search]"), box.querySelector("[data-follow]")];
  const section = box.parentElement;
  const body = section.querySelector("tbody");
  const followed = make("tbody", "");
  const hasCursor = (query) => new URLSearchParams(query).has("cursor");
  let { next, tail } = box.dataset;
  let source = null; // closed, but still set, while it waits to reconnect
  let follows = false;
  let failures = 0;
  let reconnect = 0;
  let appended = null;

  const rowsOf = (update) => Object.assign(document.createElement("template"), { innerHTML: update.rows }).content.children;
  // append replaces the provisional rows, and keeps their ticks.
  const append = (update) => {
    ({ next, tail = tail } = update);
    box.toggleAttribute("data-runs", update.runs);
    const link = section.querySelector("[rel=next]");
    Object.assign(link ?? {}, { href: box.dataset.path + next, hidden: !hasCursor(next) });
    if (update.rows !== appended) {
      const ticked = new Set(all("[name=record]:checked", body).map((input) => input.value));
      all("tr:has(> .provisional), tr:has(> .provisional) ~ tr", body).forEach((row) => row.remove());
      body.append(...rowsOf(update));
      all("[name=record]", body).forEach((input) => { input.checked = ticked.has(input.value); });
    }
    appended = update.rows;
  };
  const gap = (count) => {
    const row = make("tr", "");
    row.dataset.omitted = count;
    row.append(make("td", `${count.toLocaleString("en")} not shown. Reload to list them.`, { className: "mark", colSpan: section.querySelector("tr").cells.length }));
    return count > 0 ? [row] : [];
  };
  // prepend drops only rows of the tail that are not ticked, and leaves their number in their place.
  const prepend = (update) => {
    followed.prepend(...rowsOf(update), ...gap(update.omitted));
    let dropped = 0;
    for (const row of Array.from(followed.rows).slice(update.flood ? maxRowsInFlood : maxRows)) {
      if (row.querySelector("[name=record]:checked")) {
        row.before(...gap(dropped));
        dropped = 0;
      } else {
        dropped += Number(row.dataset.omitted ?? !row.matches(".opened"));
        row.remove();
      }
    }
    followed.append(...gap(dropped));
    if (!followed.isConnected) {
      body.before(followed);
    }
  };
  const show = (update) => {
    status.textContent = update.text;
    progress.value = update.share;
    if (section.querySelector("tbody tr")) {
      section.querySelector("p.empty")?.remove();
    }
    showSelection(body.parentElement);
  };
  // What comes while the browser is busy is drawn at once with the next picture. Rows that would leave the list at once are not drawn at all.
  const waiting = [];
  const draw = () => {
    const updates = waiting.splice(0);
    updates.filter((update) => update.count + update.omitted > 0).forEach(prepend);
    updates.slice(-1).forEach(show);
  };
  const drawSoon = (update) => {
    if (waiting.push(update) === 1) {
      requestAnimationFrame(draw);
    }
    let rows = waiting.reduce((sum, one) => sum + one.count, 0);
    while (rows - waiting[0].count >= maxRows) {
      const { count, omitted } = waiting.shift();
      rows -= count;
      waiting[0].omitted += count + omitted;
    }
  };
  const stop = () => {
    clearTimeout(reconnect);
    source?.close();
    source = null;
    draw();
    going.hidden = next === "";
    going.textContent = "Load more";
    following.hidden = tail === "";
    following.textContent = followed.isConnected ? "Resume live tail" : "Live tail";
  };
  const start = (follow) => {
    stop();
    follows = follow;
    if (follow && !hasCursor(tail)) {
      caution.textContent = "With this many partitions, the live tail skips records that arrive while it is not connected. Select a partition to avoid that.";
    } else if (!follow && !hasCursor(next)) { // it was too long for a URL, so the search begins again
      [body, followed].forEach((rows) => rows.replaceChildren());
      appended = null;
    }
    source = new EventSource(box.dataset.path + "/stream" + (follow ? tail : next));
    (follow ? following : going).textContent = "Stop";
    going.hidden = follow;
    if (follow && failures === 0) {
      status.textContent = "Live tail: waiting for records";
    }
    source.addEventListener("message", (event) => {
      const update = JSON.parse(event.data);
      failures = follow || update.next !== next ? 0 : failures;
      if (update.warning) {
        caution.textContent = update.warning;
      }
      if (follow) {
        tail = update.next;
        drawSoon(update);
      } else {
        append(update);
        show(update);
      }
      if (!update.runs) {
        stop();
      }
    });
    const failed = (event) => {
      const reason = event.data ? JSON.parse(event.data) : "Connection lost";
      source.close(); // it would reconnect at its first position
      draw();
      if (event.type === "problem" || ++failures > maxReconnects) {
        failures = 0;
        stop();
        status.textContent = reason + " · stopped before the end";
      } else {
        status.textContent = reason + " · reconnecting";
        reconnect = setTimeout(start, reconnectDelay, follow);
      }
      pageAt("/").catch(() => null); // leads to the login if the session has ended
    };
    source.addEventListener("problem", failed);
    source.addEventListener("error", failed);
  };
  // With HTTP/1, all tabs share six connections, so a hidden tab gives up that of its live tail. It catches up when it is shown.
  const sharesConnections = !/^h[23]/.test(performance.getEntriesByType("navigation")[0]?.nextHopProtocol);
  document.addEventListener("visibilitychange", () => {
    if (source && follows && sharesConnections && hasCursor(tail)) {
      clearTimeout(reconnect);
      source.close();
      if (!document.hidden) {
        start(true);
      }
    }
  });
  exporter(box);
  going.addEventListener("click", () => (source ? stop() : start(false)));
  following.addEventListener("click", () => (source && follows ? stop() : start(true)));
  body.closest("form")?.addEventListener("submit", ({ currentTarget: form }) => {
    form.method = all("[name=record]:checked", form).length > maxSelectedInURL ? "post" : "get";
  });
  stop();
  if (box.dataset.runs !== undefined) {
    start(false);
  }
}

// showSelection gives a table with checkboxes its Select all, which is ticked only while all rows are.
function showSelection(table) {
  const boxes = () => all(":scope > tbody > tr > td > input[type=checkbox]", table);
  const corner = table.querySelector("thead tr > td:first-child");
  const ticked = boxes().map((box) => box.checked);
  if (corner && ticked.length > 0) {
    const onchange = ({ target }) => boxes().forEach((box) => { box.checked = target.checked; });
    const every = corner.firstElementChild ?? corner.appendChild(make("input", "", { type: "checkbox", ariaLabel: "Select all", onchange }));
    every.checked = !ticked.includes(false);
    every.indeterminate = !every.checked && ticked.includes(true);
  }
}
document.addEventListener("change", ({ target }) => target.closest("table") && showSelection(target.closest("table")));

// readExport continues an export from its cursor. It keeps lines only once a progress line has followed them, so none is kept twice.
async function readExport(job, signal, report) {
  const response = await fetch(job.address + (job.progress ? "&cursor=" + job.progress.cursor : ""), { signal });
  if (!response.ok) {
    const tooLong = response.status === 414 || response.status === 431;
    const message = tooLong ? "too many partitions to resume, so export one at a time" :
      (await response.json().catch(() => null))?.error?.message ?? "HTTP status " + response.status;
    throw Object.assign(new Error(message), { permanent: response.status < 500 && ![401, 429].includes(response.status) });
  }
  const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
  let pending = [];
  let partial = "";
  let error = "";
  for (let chunk = await reader.read(); !chunk.done; chunk = await reader.read()) {
    const lines = (partial + chunk.value).split("\n");
    partial = lines.pop();
    for (const line of lines) {
      if (!line.startsWith('{"progress":')) {
        pending.push(line + "\n");
        error = line.startsWith('{"error":') ? JSON.parse(line).error.message : error;
        continue;
      }
      job.parts.push(new Blob([pending.join("")]));
      job.progress = JSON.parse(line).progress;
      job.gap ||= error;
      pending = [];
      error = "";
      report();
    }
  }
  if (!job.progress?.done) {
    throw new Error(error || "connection lost");
  }
}

// completeExport reconnects until the export has reached its end.
async function completeExport(job, signal, report) {
  for (let failures = 0; !job.progress?.done; ) {
    const before = job.progress?.cursor;
    try {
      await readExport(job, signal, report);
    } catch (problem) {
      failures = job.progress?.cursor === before ? failures + 1 : 0;
      if (signal.aborted || problem.permanent || failures > maxReconnects) {
        throw problem;
      }
      report(" · reconnecting");
      await new Promise((resume) => setTimeout(resume, reconnectDelay));
    }
  }
}

// exporter saves a file only when it is complete, and without the progress lines. Behind a proxy, the browser's own download cannot tell a
// broken response from a finished one.
function exporter(box) {
  const link = box.querySelector("a[download]");
  const status = box.querySelector("[data-export]");
  const uncommitted = box.querySelector("[data-uncommitted]");
  const label = link.textContent;
  let job = null;
  let running = null;
  const count = () => (job.progress?.found ?? 0).toLocaleString("en") + (job.progress?.found === 1 ? " record" : " records");
  const show = (text, caution) => Object.assign(status, { textContent: text, className: caution ? "caution" : "" });
  const confirmLeaving = (event) => event.preventDefault();
  const save = async () => {
    const blob = new Blob(job.parts, { type: "application/x-ndjson" });
    await blob.slice(-1).text().catch(() => {
      throw Object.assign(new Error("the file is too large for the browser: use Save link as, or the command below"), { permanent: true });
    });
    const href = URL.createObjectURL(blob);
    const unstable = job.progress.unstableOffsets;
    const missing = job.gap || (unstable && `it ends at an open transaction, which holds back up to ${unstable} more`);
    make("a", "", { href, download: missing ? link.download.replace(/jsonl$/, "incomplete.jsonl") : link.download }).click();
    setTimeout(() => URL.revokeObjectURL(href), 60000);
    show(missing ? `Exported ${count()}, but the file is incomplete: ${missing}.` : `Export complete: ${count()}.`, missing);
  };
  uncommitted?.parentElement.removeAttribute("hidden");
  link.addEventListener("click", async (event) => {
    event.preventDefault();
    if (event.detail > 1) {
      return; // a double click would stop it again
    }
    if (running) {
      running.abort();
      return;
    }
    const address = uncommitted?.checked ? uncommitted.dataset.uncommitted : link.href;
    job = job?.address === address ? job : { address, parts: [] };
    running = new AbortController();
    link.textContent = "Stop export";
    addEventListener("beforeunload", confirmLeaving);
    try {
      await completeExport(job, running.signal, (note = "") => show("Exporting: " + count() + note));
      await save();
      job = null;
    } catch (problem) {
      show(`Export stopped after ${count()}${running.signal.aborted ? "" : ": " + problem.message}. No file was saved.`, true);
      job = problem.permanent ? null : job;
    }
    removeEventListener("beforeunload", confirmLeaving);
    running = null;
    link.textContent = job ? "Resume export" : label;
  });
}

// open shows the page of a record below its row, or takes it away again.
async function open(link) {
  const row = link.closest("tr");
  if (row.nextElementSibling?.classList.contains("opened")) {
    row.nextElementSibling.remove();
    link.setAttribute("aria-expanded", "false");
    return;
  }
  const opened = make("tr", "", { className: "opened" });
  const cell = opened.insertCell();
  cell.colSpan = row.cells.length;
  cell.textContent = "…";
  row.after(opened);
  link.setAttribute("aria-expanded", "true");
  const page = await pageAt(link.href);
  cell.replaceChildren(...all(".record, .problem, .folded", page));
  enhance(cell);
}

async function copy(button) {
  const text = button.dataset.copy;
  if (navigator.clipboard) {
    await navigator.clipboard.writeText(text);
  } else { // browsers have no clipboard for pages without https
    const area = make("textarea", text);
    button.after(area);
    area.select();
    document.execCommand("copy");
    area.remove();
  }
  const name = button.textContent;
  button.textContent = "Copied";
  setTimeout(() => { button.textContent = name; }, 1200);
}

// live shows what a filter finds while somebody types. The field itself stays.
let typing = null;
async function live(input) {
  typing?.abort();
  typing = new AbortController();
  const address = new URL(input.form.action);
  address.search = new URLSearchParams(Array.from(new FormData(input.form)).filter(([, value]) => value !== ""));
  try {
    const page = await pageAt(address, typing.signal);
    const part = input.closest("section");
    const [mine, theirs] = [all("main > *"), all("main > *", page)];
    mine.slice(mine.indexOf(part) + 1).forEach((old) => old.remove());
    const from = theirs.findIndex((other) => other.querySelector("[data-live]")) + 1;
    part.after(...theirs.slice(from));
    document.querySelector("#errors").replaceChildren(...all("#errors > *", page));
    document.querySelector("footer")?.replaceWith(...all("footer", page));
    history.replaceState(null, "", address);
    enhance(document);
  } catch (problem) {
    if (problem.name !== "AbortError") {
      throw problem;
    }
  }
}

// replaceSection keeps the expanded details, the scroll position and the focus. While the user types, selects text or reads a chart in a
// section, only a new status in its banner replaces it.
function replaceSection(old, fresh) {
  const selection = getSelection();
  const inUse = old.querySelector(":is(input, select, textarea):focus, .cursor") || (!selection.isCollapsed && selection.containsNode(old, true));
  if (inUse && old.querySelector(".banner b")?.textContent === fresh.querySelector(".banner b")?.textContent) {
    return;
  }
  const focused = old.contains(document.activeElement) ? document.activeElement : null;
  const alike = (section) => all(focused.localName, section).filter((other) => other.href === focused.href);
  const successor = focused && (alike(fresh)[alike(old).indexOf(focused)] ?? Object.assign(fresh, { tabIndex: -1 }));
  const key = (details) => details.dataset.key ?? details.firstElementChild.textContent;
  const expanded = new Set(all("details[open]", old).map(key));
  const scrolled = old.querySelector(".scroll")?.scrollLeft;
  all("details", fresh).forEach((details) => { details.open = expanded.has(key(details)); });
  old.replaceWith(fresh);
  successor?.focus({ preventScroll: true });
  fresh.querySelector(".scroll")?.scrollTo(scrolled, 0);
}

// refresh reloads the sections marked data-fresh, which are adjacent. If that fails, it marks them as stale: an old "Healthy" must not look current.
const refreshInterval = 5000;
const refreshTimeout = 30000;
let refreshing = false;
let refreshedAt = new Date();
async function refresh() {
  if (refreshing || document.hidden || !document.querySelector("[data-fresh]")) {
    return;
  }
  const address = location.href;
  refreshing = true;
  const page = await pageAt(address, AbortSignal.timeout(refreshTimeout)).catch(() => null);
  refreshing = false;
  if (address !== location.href) {
    return; // the filter has changed
  }
  const mine = all("[data-fresh]");
  const theirs = page ? all("[data-fresh]", page) : [];
  const errors = page ? all("#errors > *", page) : [];
  document.body.classList.toggle("stale", theirs.length === 0);
  if (theirs.length === 0) {
    errors.unshift(make("p", `Refresh failed. Showing data from ${clock(refreshedAt)}.`, { className: "problem", role: "alert" }));
  } else {
    refreshedAt = new Date();
    mine.at(-1).after(...theirs.slice(mine.length));
    mine.forEach((old, i) => (theirs[i] ? replaceSection(old, theirs[i]) : old.remove()));
  }
  const box = document.querySelector("#errors");
  if (box.textContent !== errors.map((error) => error.textContent).join("")) { // screen readers announce each new alert
    box.replaceChildren(...errors);
  }
}
setInterval(refresh, refreshInterval);
document.addEventListener("visibilitychange", refresh);

// The server writes times in UTC. If the user prefers, the script shows them in the browser's zone, with the offset that applies to each.
let localTime = false;
const localTimeKey = "streambus.localTime";

// offsetOf returns the offset of the shown zone at a date, such as +05:30.
function offsetOf(date) {
  const minutes = Math.round(-date.getTimezoneOffset());
  const twoDigits = (n) => String(Math.floor(n)).padStart(2, "0");
  return (minutes < 0 ? "-" : "+") + twoDigits(Math.abs(minutes) / 60) + ":" + twoDigits(Math.abs(minutes) % 60);
}

// wallTime returns a date in the shown zone, as 2026-01-31 12:00:00.000.
function wallTime(date) {
  const shift = localTime ? Math.round(-date.getTimezoneOffset()) * 60000 : 0;
  return new Date(date.getTime() + shift).toISOString().slice(0, -1).replace("T", " ");
}

const zoneName = (date) => (localTime ? "UTC" + offsetOf(date) : "UTC");
const clock = (date) => wallTime(date).slice(11, 19) + " " + zoneName(date);

// showTimes writes the times and the charts' axes within an element in the shown zone.
function showTimes(root) {
  for (const time of all("time", root)) {
    time.dataset.utc ??= time.textContent;
    const date = new Date(time.dataset.utc.replace(" ", "T"));
    time.textContent = localTime && !Number.isNaN(date.getTime()) ? wallTime(date) + offsetOf(date) : time.dataset.utc;
  }
  for (const plot of all(".plot", root)) {
    const length = (plot.dataset.values.split("|").length - 1) * plot.dataset.step;
    all(".x-axis span", plot.parentElement).forEach((label, i, labels) => {
      const date = new Date(Number(plot.dataset.begin) + (length * i) / (labels.length - 1));
      const digits = label.textContent.split(" ")[0].length;
      label.textContent = wallTime(date).slice(11, 11 + digits) + (i === labels.length - 1 ? " " + zoneName(date) : "");
    });
  }
}

// Searches and refreshes add rows and sections.
const addedTimes = new MutationObserver((changes) => {
  changes.flatMap((change) => Array.from(change.addedNodes)).filter((node) => node instanceof Element).forEach(showTimes);
});

function setLocalTime(on) {
  localTime = on;
  document.body.classList.toggle("local-time", on);
  all("[data-zone]").forEach((button) => {
    button.ariaPressed = String(on);
    button.lastElementChild.textContent = on ? "on" : "off";
  });
  all(".calendar").forEach((picker) => { picker.ariaLabel = on ? "Local date and time" : "Date and time in UTC"; });
  showTimes(document);
  addedTimes.disconnect();
  if (on) {
    addedTimes.observe(document.querySelector("main"), { childList: true, subtree: true });
  }
}

// withStorage returns null if the browser denies storage. The choice then lasts for one page.
function withStorage(use) {
  try {
    return use(localStorage);
  } catch {
    return null;
  }
}

all("[data-zone]").forEach((button) => button.addEventListener("click", () => {
  setLocalTime(!localTime);
  withStorage((storage) => storage.setItem(localTimeKey, localTime));
}));

// showTooltip shows one sample of a chart. choose gets the current and the last index, and returns the new one.
function showTooltip(plot, choose) {
  const values = plot.dataset.values.split("|");
  const last = values.length - 1;
  const cursor = plot.querySelector(".cursor") ?? plot.appendChild(make("output", "", { className: "cursor" }));
  const index = Math.max(0, Math.min(last, choose(Number(cursor.dataset.index ?? last + 1), last)));
  const tooltip = make("span", clock(new Date(Number(plot.dataset.begin) + index * plot.dataset.step)));
  tooltip.prepend(make("b", values[index] || "No data"));
  cursor.replaceChildren(tooltip);
  cursor.dataset.index = index;
  cursor.style.left = (100 * index) / Math.max(last, 1) + "%";
  cursor.classList.toggle("flipped", index > last / 2);
}

function pointAtChart(event) {
  if (event.target.matches?.(".plot")) {
    showTooltip(event.target, (_, last) => Math.round((last * event.offsetX) / event.target.clientWidth));
  }
}

function leaveChart(event) {
  if (event.target.matches?.(".plot")) {
    event.target.querySelector(".cursor")?.remove();
  }
}
document.addEventListener("pointermove", pointAtChart);
document.addEventListener("pointerdown", pointAtChart);
document.addEventListener("pointerout", leaveChart);
document.addEventListener("focusout", leaveChart);
document.addEventListener("keydown", (event) => {
  const step = { ArrowLeft: -1, ArrowRight: 1 }[event.key];
  if (step && event.target.matches(".plot")) {
    showTooltip(event.target, (index) => index + step);
  }
});

// addCalendar adds a date picker to a field that also accepts offsets and ages.
function addCalendar(input) {
  const picker = make("input", "", { type: "datetime-local", className: "calendar", ariaLabel: "Date and time in UTC", tabIndex: -1 });
  picker.addEventListener("click", () => picker.showPicker());
  picker.addEventListener("input", () => { input.value = picker.value && picker.value + ":00" + (localTime ? offsetOf(new Date(picker.value)) : "Z"); });
  input.after(picker);
}
all("[data-calendar]").forEach(addCalendar);

// A half-entered date would block its form, even after another choice has hidden it.
all(".position select").forEach((select) => select.addEventListener("change", () => {
  all(".position ~ label input:invalid", select.form).forEach((input) => { input.value = ""; });
}));

// The server applies a plan once in any case. Ignoring a second click lets the user see the response to the first.
const doubleClickTimeout = 3000;
document.addEventListener("submit", (event) => {
  const form = event.target;
  if (form.ariaBusy) {
    event.preventDefault();
  } else if (form.elements.ticket) {
    form.ariaBusy = "true";
    setTimeout(() => { form.ariaBusy = null; }, doubleClickTimeout);
  }
});

// showExamples hides the examples of the formats that are not selected.
function showExamples(root) {
  all(".example", root).forEach((example) => {
    example.hidden = example.closest("form").elements[example.dataset.field + "_format"].value !== example.dataset.format;
  });
}
document.addEventListener("change", (event) => event.target.form && showExamples(event.target.form));

// useExample replaces the text of a field in a way that the user can undo.
function useExample(example) {
  const input = example.closest("form").elements[example.dataset.field];
  input.focus();
  input.select();
  if (!document.execCommand("insertText", false, example.querySelector("pre").textContent)) {
    input.value = example.querySelector("pre").textContent;
  }
  example.open = false;
}

// enhance adds to new parts of a page what needs a script.
function enhance(root) {
  all("[data-copy], [data-jump], [data-zone], [data-example]", root).forEach((button) => { button.hidden = false; });
  showExamples(root);
  all(".search:not([data-on])", root).forEach((box) => {
    box.dataset.on = "";
    search(box);
  });
  all("table", root).forEach(showSelection);
}

// jump asks for the name of a topic, group, user or page, and goes there.
const places = [["/v1/topics", "topics", (t) => t.name, (n) => "/topics/" + encodeURIComponent(n), "topic"],
  ["/v1/groups", "groups", (g) => g.group, (n) => "/group?name=" + encodeURIComponent(n), "group"]];
function jump() {
  const dialog = make("dialog", "", { ariaLabel: "Go to" });
  const hint = "Topic, group, user, principal or page";
  const input = make("input", "", { type: "search", ariaLabel: hint, placeholder: hint });
  const access = fetch("/access/places").then((answer) => answer.json()).catch(() => []);
  const list = make("ul", "");
  let asked = 0;
  const show = async () => {
    const number = ++asked;
    const text = input.value.trim();
    const found = all("header nav a").filter((a) => a.textContent.toLowerCase().includes(text.toLowerCase())).map((a) => [a.textContent, a.href, "page"]);
    const lists = await Promise.all(text === "" ? [] : places.map(async ([path, field, name, to, kind]) => {
      const answer = await fetch(path + "?" + new URLSearchParams({ filter: text, pageSize: 8 }));
      return answer.ok ? ((await answer.json())[field] || []).map((one) => [name(one), to(name(one)), kind]) : [];
    }));
    if (text !== "") {
      found.push(...(await access).filter(([label]) => label.toLowerCase().includes(text.toLowerCase())));
    }
    if (number !== asked) {
      return;
    }
    list.replaceChildren(...lists.flat().concat(found.slice(0, 12)).map(([label, href, kind]) => {
      const item = make("li", "");
      const link = make("a", label, { href });
      link.append(make("span", kind));
      item.append(link);
      return item;
    }));
  };
  let shown = null;
  input.addEventListener("input", () => { shown = show(); });
  dialog.addEventListener("keydown", async (event) => {
    const links = all("a", list);
    const at = links.indexOf(document.activeElement);
    if (event.key === "Enter" && document.activeElement === input) {
      await shown; // the list may still be that of fewer letters
      list.querySelector("a")?.click();
    } else if (event.key === "ArrowDown" || event.key === "ArrowUp") {
      event.preventDefault();
      (links[at + (event.key === "ArrowDown" ? 1 : -1)] || input).focus();
    }
  });
  dialog.addEventListener("close", () => dialog.remove());
  dialog.append(input, list);
  document.body.append(dialog);
  dialog.showModal();
  shown = show();
}

function help() {
  const dialog = make("dialog", "", { ariaLabel: "Keyboard shortcuts" });
  const list = make("dl", "");
  for (const [key, what] of [["/", "filter"], ["Ctrl K", "go to a topic, group, user or page"], ["j, k", "next and previous row"], ["Enter", "open row"], ["x", "select row"], ["?", "show shortcuts"], ["Esc", "close"]]) {
    list.append(make("dt", key), make("dd", what));
  }
  dialog.append(list);
  dialog.addEventListener("close", () => dialog.remove());
  document.body.append(dialog);
  dialog.showModal();
}

// move puts the focus on the link of the next or previous row.
function move(step) {
  const links = all("tbody tr:not(.opened)").map((row) => row.querySelector("a")).filter(Boolean);
  const row = document.activeElement?.closest("tr");
  const at = links.findIndex((link) => row?.contains(link));
  (at < 0 ? links[0] : links[at + step])?.focus();
}

document.addEventListener("keydown", (event) => {
  if ((event.ctrlKey || event.metaKey) && event.key === "k") {
    event.preventDefault();
    if (!document.querySelector("dialog")) {
      jump();
    }
    return;
  }
  if (event.ctrlKey || event.metaKey || event.altKey || event.target.closest("input:not([type=checkbox]), textarea, select, dialog")) {
    return;
  }
  const actions = {
    "/": () => (document.querySelector("input[type=search]") || document.querySelector("main input:not([type=hidden])"))?.focus(),
    "j": () => move(1), "k": () => move(-1), "?": help,
    "x": () => document.activeElement?.closest("tr")?.querySelector("input[type=checkbox]")?.click(),
  };
  if (actions[event.key]) {
    event.preventDefault();
    actions[event.key]();
  }
});

document.addEventListener("click", (event) => {
  const value = event.target.closest("td.value");
  const target = event.target.closest("[data-open], [data-copy], [data-jump], [data-example]") ||
    (value && getSelection().isCollapsed && value.parentElement.querySelector("[data-open]"));
  if (!target || event.ctrlKey || event.metaKey || event.shiftKey) {
    return;
  }
  if (target.dataset.open !== undefined) {
    event.preventDefault();
    open(target);
  } else if (target.dataset.copy !== undefined) {
    copy(target);
  } else if (target.dataset.example !== undefined) {
    useExample(target.closest(".example"));
  } else {
    jump();
  }
});

document.addEventListener("input", (event) => {
  if (event.target.dataset?.live !== undefined) {
    live(event.target);
  }
});

enhance(document);
if (withStorage((storage) => storage.getItem(localTimeKey)) === "true") {
  setLocalTime(true);
}
// On a phone, the menu and the tabs scroll sideways.
all("nav [aria-current]").forEach((link) => {
  link.parentElement.scrollLeft = link.offsetLeft - (link.parentElement.clientWidth - link.offsetWidth) / 2;
});
