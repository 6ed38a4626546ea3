# The hook for the pre-commit framework (https://pre-commit.com). It needs the program in PATH.
- id: wardroom-scan
  name: wardroom scan
  description: Stops a commit whose files contain the value of a secret.
  entry: wardroom scan --staged
  language: system
  # The command asks git for the staged files.
  pass_filenames: false
  always_run: true
  # pre-commit would otherwise hide the warning that nothing was scanned, and print only "Passed".
  verbose: true
