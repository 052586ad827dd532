// The console works without scripts. This file adds what they alone can do: searches that go on, following a topic, records that open in
// their list, results while somebody types, keys, and copying. What records hold comes as HTML that the server has escaped, as in the page.
"use strict";

const mostRows = 500;
const mostRowsInFlood = 100; // while rows come all the time: each picture costs the browser by the length of the list

const all = (selector, root = document) => Array.from(root.querySelectorAll(selector));

function make(tag, text, properties = {}) {
  const element = Object.assign(document.createElement(tag), properties);
  element.textContent = text;
  return element;
}

// pageAt gets another page of the console, to take a part of it.
async function pageAt(address, signal) {
  const answer = await fetch(address, { signal });
  if (answer.redirected && new URL(answer.url).pathname === "/login") {
    location.reload(); // the session has ended
  }
  return new DOMParser().parseFromString(await answer.text(), "text/html");
}

// Search: one button stops and resumes the search of the page, another one follows what is written from then on. Both go on exactly where the
// page or the last event has ended, so nothing is skipped and nothing comes twice.
function search(box) {
  const [progress, status] = [box.querySelector("progress"), box.querySelector("[role=status]")];
  const [going, following] = [box.querySelector("[data-search]"), box.querySelector("[data-follow]")];
  const body = box.parentElement.querySelector("tbody");
  const next = JSON.parse(box.dataset.next);
  let at = box.dataset.at;
  let source = null;
  let sums = { looked: 0, found: 0 };
  let followed = { looked: 0, found: 0 };

  const take = (update) => {
    box.parentElement.querySelector("p.empty")?.remove();
    const rows = document.createElement("template");
    rows.innerHTML = update.rows;
    if (update.below) {
      body.append(rows.content);
      return;
    }
    body.prepend(...rows.content.children); // without the line ends between them, which would stay when their rows go
    while (body.rows.length > (update.flood ? mostRowsInFlood : mostRows)) {
      body.deleteRow(-1);
    }
  };
  // What comes while the browser is busy is drawn at once with the next picture. Rows that would leave the list at once are not drawn at all.
  const waiting = [];
  const draw = () => {
    const updates = waiting.splice(0);
    updates.filter((update) => update.rows).forEach(take);
    if (updates.length > 0) {
      status.textContent = updates.at(-1).text;
      progress.value = updates.at(-1).share;
    }
  };
  const drawSoon = (update) => {
    if (waiting.push(update) === 1) {
      requestAnimationFrame(draw);
    }
    let rows = waiting.reduce((sum, one) => sum + one.count, 0);
    while (rows - waiting[0].count >= mostRows) {
      rows -= waiting.shift().count;
    }
  };
  const stop = () => {
    source?.close();
    source = null;
    draw();
    going.hidden = at === "";
    going.textContent = "Go on";
    following.textContent = followed.found > 0 ? "Follow on" : "Follow";
  };
  const start = (follow) => {
    stop();
    const query = new URLSearchParams(follow ? followed : sums);
    if (follow) {
      const ranges = Object.entries(next).map(([partition, offset]) => partition + ":" + offset + "-").join(",");
      query.set("follow", "true");
      if (ranges.length < 4000) {
        query.set("at", ranges);
      }
    } else {
      query.set("at", at);
    }
    const [path, given] = box.dataset.stream.split("?");
    source = new EventSource(path + "?" + query + (given ? "&" + given : ""));
    (follow ? following : going).textContent = "Stop";
    going.hidden = follow;
    if (follow) {
      status.textContent = "Following: waiting for records";
    }
    source.addEventListener("message", (event) => {
      const update = JSON.parse(event.data);
      Object.assign(next, update.next);
      if (follow) {
        drawSoon(update);
        followed = { looked: update.looked, found: update.found };
      } else {
        waiting.push(update);
        draw();
        sums = { looked: update.looked, found: update.found };
        at = update.at;
      }
      if (update.state !== "runs") {
        stop();
      }
    });
    source.addEventListener("problem", (event) => {
      stop();
      status.textContent = JSON.parse(event.data);
    });
    source.addEventListener("error", () => {
      stop();
      status.textContent += " · the connection has ended";
    });
  };
  going.addEventListener("click", () => (source ? stop() : start(false)));
  following.addEventListener("click", () => (source ? stop() : start(true)));
  box.querySelector("a")?.remove();
  following.hidden = false;
  stop();
  if (box.dataset.runs !== undefined) {
    start(false);
  }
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
    document.querySelector("footer")?.replaceWith(...all("footer", page));
    history.replaceState(null, "", address);
    enhance(document);
  } catch (problem) {
    if (problem.name !== "AbortError") {
      throw problem;
    }
  }
}

// refresh replaces the parts of a page whose figures change all the time, unless somebody is at work in them.
const freshFor = 5000;
async function refresh() {
  const mine = all("[data-fresh]");
  if (mine.length === 0 || document.hidden || !getSelection().isCollapsed || mine.some((part) => part.contains(document.activeElement))) {
    return;
  }
  const page = await pageAt(location.href).catch(() => null); // the node may be back when the next time comes
  const theirs = page ? all("[data-fresh]", page) : [];
  if (theirs.length === mine.length) {
    mine.forEach((old, i) => old.replaceWith(theirs[i]));
  }
}
setInterval(refresh, freshFor);
document.addEventListener("visibilitychange", refresh);

// enhance adds to new parts of a page what needs a script.
function enhance(root) {
  all("[data-copy], [data-jump]", root).forEach((button) => { button.hidden = false; });
  all(".search:not([data-on])", root).forEach((box) => {
    box.dataset.on = "";
    search(box);
  });
  all("thead tr > td:first-child:empty", root).forEach((cell) => {
    const boxes = () => all("tbody input[type=checkbox]", cell.closest("table"));
    if (boxes().length > 0) {
      const every = make("input", "", { type: "checkbox", ariaLabel: "All" });
      every.addEventListener("change", () => boxes().forEach((box) => { box.checked = every.checked; }));
      cell.append(every);
    }
  });
}

// jump asks for the name of a topic, group or node, and goes there.
const places = [["/v1/topics", "topics", (t) => t.name, (n) => "/topics/" + encodeURIComponent(n), "topic"],
  ["/v1/groups", "groups", (g) => g.group, (n) => "/group?name=" + encodeURIComponent(n), "group"]];
function jump() {
  const dialog = make("dialog", "", { ariaLabel: "Go to" });
  const input = make("input", "", { type: "search", ariaLabel: "Topic, group or page", placeholder: "Topic, group or page" });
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
    if (number !== asked) {
      return;
    }
    list.replaceChildren(...lists.flat().concat(found).slice(0, 12).map(([label, href, kind]) => {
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
  const dialog = make("dialog", "", { ariaLabel: "Keys" });
  const list = make("dl", "");
  for (const [key, what] of [["/", "filter"], ["Ctrl K", "go to a topic, group or page"], ["j, k", "next and previous row"], ["Enter", "open it"], ["x", "tick it"], ["?", "this list"], ["Esc", "close"]]) {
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
  const target = event.target.closest("[data-open], [data-copy], [data-jump]") ||
    (value && getSelection().isCollapsed && value.parentElement.querySelector("[data-open]"));
  if (!target || event.ctrlKey || event.metaKey || event.shiftKey) {
    return;
  }
  if (target.dataset.open !== undefined) {
    event.preventDefault();
    open(target);
  } else if (target.dataset.copy !== undefined) {
    copy(target);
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
