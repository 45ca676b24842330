// Sorts the results of a search: guides, then the reference, then all other pages. mdBook cannot weigh pages.

/** @param {Element} result */
function rank(result) {
  const path = result.querySelector("a")?.pathname ?? "";
  if (/\/docs\/(reference\/[^/]+|known-issues\.html)$/.test(path)) return 1;
  return /\/docs\/(tutorials\/)?[^/]+$/.test(path) ? 0 : 2;
}

const results = document.getElementById("mdbook-searchresults");
if (results) {
  const observer = new MutationObserver(() => {
    results.append(...[...results.children].sort((one, other) => rank(one) - rank(other)));
    // The sorting itself would call this function again.
    observer.takeRecords();
  });
  observer.observe(results, { childList: true });
}
