# Replays scenarios/, and runs one file under 200 seeds. Copy to .github/workflows/ in a repository with Quorate's sources.
# In another repository, replace the build step with one that puts `quorate` into the PATH.
name: quorate-fuzz
on:
  push:
  pull_request:

permissions:
  contents: read

jobs:
  fuzz:
    runs-on: ubuntu-latest
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v4
      - uses: actions/cache@v4
        with:
          path: |
            ~/.cargo/registry
            target
          key: quorate-${{ runner.os }}-${{ hashFiles('Cargo.lock') }}
      - name: build
        run: |
          cargo build --locked --release -p quorate
          echo "$PWD/target/release" >> "$GITHUB_PATH"
      - name: scenarios
        run: >-
          quorate sim replay scenarios --jobs "$(nproc)"
          --junit findings/scenarios.xml --markdown "$GITHUB_STEP_SUMMARY"
      # Repeat this step for each file that you want to fuzz.
      # The seeds are fixed, so only a change of your files or of Quorate changes the result.
      - name: fuzz
        run: >-
          quorate sim fuzz scenarios/failover.json --seeds 0..200 --jobs "$(nproc)" --minimise --html --out findings
          --junit findings/fuzz.xml --markdown "$GITHUB_STEP_SUMMARY" --html-report findings/index.html
      - name: findings
        if: always()
        uses: actions/upload-artifact@v4
        with:
          name: quorate-findings
          path: findings
