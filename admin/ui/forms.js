// A confirmation applies the form as it was previewed. While another form of its page differs from what the server sent, the confirmation
// is withdrawn. Without scripts, console.css does the same from the first edit on.
"use strict";
{
  const content = (form) => new URLSearchParams(new FormData(form)).toString();

  const isEdited = (form) => {
    const original = form.cloneNode(true);
    original.reset();
    return content(original) !== content(form);
  };

  const withdraw = () => document.body.classList.toggle("edited",
    document.querySelector("[data-confirms]") !== null && Array.from(document.querySelectorAll("main form")).some(isEdited));

  // After Back, a browser restores the edits without an input event.
  ["input", "change", "pageshow"].forEach((type) => addEventListener(type, withdraw));

  // This runs before the listeners that take a submitted confirmation for applied.
  addEventListener("submit", (event) => {
    const back = event.target.dataset.confirms;
    if (back !== undefined && withdraw()) {
      event.preventDefault();
      event.stopImmediatePropagation();
    } else if (back) {
      history.replaceState(null, "", back);
      addEventListener("pageshow", ({ persisted }) => persisted && location.reload()); // the browser has kept the preview
    }
  }, { capture: true });
}

// Fields that are too long for a query are kept in the fragment of a page's address. The redirect after a login inherits the fragment.
{
  addEventListener("formdata", ({ target, formData }) => {
    if (target.matches("[data-reads-fragment]")) {
      new URLSearchParams(location.hash.slice(1)).forEach((value, name) => formData.append(name, value));
    }
  });
  document.querySelector('form[action="/login"]')?.setAttribute("action", "/login" + location.hash);
  const fragment = document.querySelector("[data-fragment]")?.dataset.fragment;
  if (fragment) {
    history.replaceState(null, "", "#" + fragment);
  }
}
