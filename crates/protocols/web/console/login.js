// The login form. It imports nothing, because the other modules are served only after a login.

const form = /** @type {HTMLFormElement} */ (document.querySelector("form"));
const problem = /** @type {HTMLElement} */ (document.getElementById("problem"));
const [user, secret] = form.querySelectorAll("input");

/** Returns why the login failed, or nothing. */
async function logIn() {
  const name = user.value.trim();
  const response = await fetch("/api/v1/session", {
    method: "POST",
    headers: { "Content-Type": "application/json" },
    body: JSON.stringify(name ? { user: name, password: secret.value } : { token: secret.value.trim() }),
  });
  if (response.ok) return "";
  const { error } = /** @type {{error: Failure}} */ (await response.json());
  return [error.what, error.remedy].filter(Boolean).join("; ");
}

form.addEventListener("submit", async (event) => {
  event.preventDefault();
  problem.hidden = true;
  const why = await logIn().catch(() => "the peer does not answer");
  if (!why) {
    // The fragment names the page that was asked for.
    location.replace(`/${location.hash}`);
    return;
  }
  problem.textContent = `Login failed: ${why}.`;
  problem.hidden = false;
  secret.select();
});

export {};
