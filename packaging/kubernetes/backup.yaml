# A continuous backup of the ensemble in quorate.yaml (docs/backup.md).
# packaging/kubernetes/generate writes this file from the chart.
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: quorate-backup
  labels:
    app: quorate-backup
    app.kubernetes.io/component: backup
    app.kubernetes.io/instance: quorate
    app.kubernetes.io/name: quorate
    app.kubernetes.io/version: 0.4.0
  annotations:
    helm.sh/resource-policy: keep
spec:
  accessModes: ["ReadWriteOnce"]
  resources:
    requests: {storage: 20Gi}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: quorate-backup
  labels:
    app: quorate-backup
    app.kubernetes.io/component: backup
    app.kubernetes.io/instance: quorate
    app.kubernetes.io/name: quorate
    app.kubernetes.io/version: 0.4.0
spec:
  # A destination has one writer, so the old pod must end before the new one starts.
  replicas: 1
  strategy: {type: Recreate}
  selector:
    matchLabels: {app: quorate-backup}
  template:
    metadata:
      labels:
        app: quorate-backup
        app.kubernetes.io/component: backup
        app.kubernetes.io/instance: quorate
        app.kubernetes.io/name: quorate
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        fsGroup: 1000
        fsGroupChangePolicy: OnRootMismatch
        runAsGroup: 1000
        runAsNonRoot: true
        runAsUser: 1000
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: backup
          image: "quorate:0.4.0"
          imagePullPolicy: IfNotPresent
          command: [quorate, backup, $(BACKUP), --follow, --keep-for, 7d, --admin, $(ADMIN)]
          env:
            # A directory, or an s3://, gs:// or az:// address.
            - {name: BACKUP, value: "/backup/quorate"}
            - name: ADMIN
              value: quorate-0.quorate-members:8080,quorate-1.quorate-members:8080,quorate-2.quorate-members:8080
            - name: QUORATE_LOGIN
              valueFrom:
                secretKeyRef: {name: "quorate", key: login}
            # For an online restore.
            - {name: SERVERS, value: "quorate-0.quorate-members:2181,quorate-1.quorate-members:2181,quorate-2.quorate-members:2181"}
          # The variables of docs/object-storage.md.
          envFrom:
            - secretRef: {name: "quorate-backup-s3", optional: true}
          securityContext:
            allowPrivilegeEscalation: false
            capabilities:
              drop:
              - ALL
            readOnlyRootFilesystem: true
          resources:
            requests:
              cpu: 50m
              memory: 717Mi
          volumeMounts:
            - {name: backup, mountPath: /backup}
            # A snapshot for object storage is checked here before it is uploaded.
            - {name: scratch, mountPath: /tmp}
      volumes:
        - name: backup
          persistentVolumeClaim: {claimName: "quorate-backup"}
        - name: scratch
          emptyDir: {}
