// Adds a button to each element that tools/site/hooks.py has marked as a command.
for (const command of document.querySelectorAll('.command')) {
  const button = document.createElement('button');
  button.className = 'copy';
  button.setAttribute('aria-label', 'Copy');
  button.addEventListener('click', async () => {
    try {
      await navigator.clipboard.writeText(command.textContent ?? '');
      button.setAttribute('aria-label', 'Copied');
    } catch {
      // A page that is served over plain HTTP has no clipboard.
      getSelection()?.selectAllChildren(command);
      button.setAttribute('aria-label', 'Press Ctrl+C');
    }
  });
  button.addEventListener('blur', () => button.setAttribute('aria-label', 'Copy'));
  command.parentElement?.prepend(button);
}
