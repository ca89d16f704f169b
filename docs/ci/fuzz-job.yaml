# Runs 160,000 seeds on 16 pods. Needs Kubernetes 1.29 or later. IMAGE must have a shell and `quorate` in its PATH.
# It searches for bugs in Quorate itself: about one unused seed in 20,000 fails.
# Every range of seeds has every feature; choose another range to repeat the job with new runs.
# Reports and findings are written to the volume. When the job is done, run:
#   quorate sim merge /reports/shard-*.json --html-report /reports/index.html --junit /reports/fuzz.xml
apiVersion: batch/v1
kind: Job
metadata:
  name: quorate-fuzz
spec:
  completionMode: Indexed
  completions: 16
  parallelism: 16
  # A failing shard is a result: do not retry it or stop the other shards.
  backoffLimitPerIndex: 0
  maxFailedIndexes: 16
  template:
    spec:
      restartPolicy: Never
      containers:
        - name: fuzz
          image: IMAGE
          command: ["/bin/sh", "-c"]
          # On SIGTERM a shard writes its results so far.
          args:
            - >-
              exec quorate sim fuzz --seeds 0..160000 --shard "$JOB_COMPLETION_INDEX/16" --jobs 2 --minimise --html
              --out "/reports/findings" --report "/reports/shard-$JOB_COMPLETION_INDEX.json"
          resources:
            requests: {cpu: "2", memory: 512Mi}
            limits: {memory: 2Gi}
          volumeMounts:
            - {name: reports, mountPath: /reports}
      volumes:
        - name: reports
          persistentVolumeClaim:
            claimName: quorate-reports
