name: Bug report
description: Report a wrong result, a failure or a slowdown
labels: [bug]
body:
  - type: markdown
    attributes:
      value: Issues are public. Remove tokens, keys and customer data. Report a vulnerability on the Security tab instead.
  - type: textarea
    id: problem
    attributes:
      label: What happened, and what did you expect?
      description: Include the complete error message.
    validations:
      required: true
  - type: textarea
    id: steps
    attributes:
      label: Steps to reproduce
      description: A short program or a list of commands.
  - type: input
    id: version
    attributes:
      label: Version
      description: The output of `cache_server --version`, or the version in your `go.mod`.
    validations:
      required: true
  - type: textarea
    id: setup
    attributes:
      label: Setup
      description: Library or server, number of nodes, operating system, and the options that you changed.
  - type: textarea
    id: diagnostics
    attributes:
      label: Logs and the output of cachectl doctor
      render: text
