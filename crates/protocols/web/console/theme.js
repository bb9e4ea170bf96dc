// Applies the chosen theme before the first paint. Without a choice, the system's preference applies.

try {
  document.documentElement.dataset.theme = localStorage.getItem("keystead-theme") ?? "";
} catch {
  // The browser blocks storage.
}
