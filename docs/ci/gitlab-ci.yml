# Replays scenarios/, and runs one file under 200 seeds; repeat that command for each file that you want to fuzz.
# The seeds are fixed, so only a change of your files or of Quorate changes the result.
# IMAGE must have a shell and `quorate` in its PATH.
quorate-fuzz:
  image:
    name: IMAGE
    entrypoint: [""]
  script:
    - >-
      quorate sim replay scenarios --jobs "$(nproc)" --junit findings/scenarios.xml
    - >-
      quorate sim fuzz scenarios/failover.json --seeds 0..200 --jobs "$(nproc)" --minimise --html --out findings
      --junit findings/fuzz.xml --html-report findings/index.html
  artifacts:
    when: always
    paths: [findings]
    reports:
      junit: findings/*.xml
