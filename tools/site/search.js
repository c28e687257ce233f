
// Appended to MkDocs' search worker, whose search() it replaces. Operators search for flags and error messages, in
// which Lunr would take "-" and ":" for operators. Sections with the exact text come first: by their title, then in the
// index of errors, and those on internals last.
function search(query) {
  const phrase = query.trim().toLowerCase().replace(/\s+/g, ' ');
  const words = lunr.tokenizer(phrase).map((token) => lunr.trimmer(token).toString()).filter(Boolean);
  const ranked = words.length ? index.query((q) => q.term(words)).map((result) => documents[result.ref]) : [];
  const textOf = (section) => section.text.replace(/\s+/g, ' ');
  const hasPhrase = (section) => `${section.title} ${textOf(section)}`.toLowerCase().includes(phrase);
  const exact = [...ranked, ...Object.values(documents)].filter(hasPhrase);
  const rank = (section) => {
    if (!section.location.startsWith('docs/') || section.location.startsWith('docs/internals/')) return 3;
    if (section.title.toLowerCase().includes(phrase)) return 0;
    return section.location.includes('/errors.html') && words.length > 1 && !phrase.startsWith('-') ? 1 : 2;
  };
  exact.sort((a, b) => rank(a) - rank(b));
  return [...new Set([...exact, ...ranked])].slice(0, 50).map((section) => {
    const text = textOf(section);
    const start = text.lastIndexOf(' ', text.toLowerCase().indexOf(phrase) - 60) + 1;
    const page = section.location.replace(/^docs\/|\.html#.*/g, '');
    return { location: section.location, title: `${section.title} (${page})`, summary: `${text.slice(start, start + 240)} …` };
  });
}
