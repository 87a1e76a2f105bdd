#!/usr/bin/env bash
# Lints and type-checks the Python, JavaScript and TypeScript in the repository. Needs pip and npm.
set -euo pipefail
cd "$(dirname "$0")/../../.."

# The checks run on a copy, so that imports resolve without packages in the source tree.
work="$(mktemp -d)"
trap 'rm -rf "$work"' EXIT
git ls-files -z --cached --others --exclude-standard clients examples test/perf/bench test/interop/ecosystem test/interop/kafkaclients test/interop/libraries test/interop/pages test/faults/nemesis test/features/schemas test/interop/sqsclients test/features/webhooks |
  xargs -0 cp --parents -t "$work"
cp test/repo/lint/* "$work"

(
  cd "$work"
  python3 -m pip install --quiet --no-compile --target .python -r requirements.txt -r examples/python/requirements.txt -r test/perf/bench/jobrate/loads/requirements.txt -r test/features/webhooks/testdata/requirements.txt ./clients/python
  .python/bin/ruff check clients examples test
  .python/bin/ruff format --diff clients/python/{src,tests} examples/python test
  PYTHONPATH=.python python3 -m mypy --config-file clients/python/pyproject.toml clients/python/{src,tests}
  PYTHONPATH=.python python3 -m mypy --exclude generated examples test

  for dir in . examples/javascript test/interop/ecosystem/testdata test/interop/pages/testdata test/interop/sqsclients/testdata/consumer; do
    npm install --prefix "$dir" --loglevel=error --ignore-scripts --no-audit --no-fund
  done
  npm run --prefix clients/typescript build
  ln -s ../clients/typescript node_modules/skeinmq
  npm run lint
)

(
  cd test/features/console
  [ -d node_modules ] || npm ci --loglevel=error --no-audit --no-fund
  npm run lint
)
