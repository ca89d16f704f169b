# A three-server ensemble on three nodes (docs/kubernetes.md). Clients connect to quorate:2181.
# packaging/kubernetes/generate writes this file from the chart.
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: quorate
  labels:
    app: quorate
    app.kubernetes.io/component: server
    app.kubernetes.io/instance: quorate
    app.kubernetes.io/name: quorate
    app.kubernetes.io/version: 0.4.0
spec:
  podSelector:
    matchLabels: {app: quorate}
  policyTypes: [Ingress]
  ingress:
    # The servers reach all of each other's ports.
    - from:
        - podSelector:
            matchLabels: {app: quorate}
    - from:
        - podSelector:
            matchLabels: {app: quorate-backup}
      ports:
        - port: 8080
        # For an online restore.
        - port: 2181
    - ports:
        - port: 2181
    - ports:
        - port: 7000
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: quorate
  labels:
    app: quorate
    app.kubernetes.io/component: server
    app.kubernetes.io/instance: quorate
    app.kubernetes.io/name: quorate
    app.kubernetes.io/version: 0.4.0
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app: quorate}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: "quorate"
  labels:
    app: quorate
    app.kubernetes.io/component: server
    app.kubernetes.io/instance: quorate
    app.kubernetes.io/name: quorate
    app.kubernetes.io/version: 0.4.0
---
# The servers may read the number of their own replicas, and nothing else.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: quorate
  labels:
    app: quorate
    app.kubernetes.io/component: server
    app.kubernetes.io/instance: quorate
    app.kubernetes.io/name: quorate
    app.kubernetes.io/version: 0.4.0
rules:
  - apiGroups: [apps]
    resources: [statefulsets/scale]
    resourceNames: [quorate]
    verbs: [get]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: quorate
  labels:
    app: quorate
    app.kubernetes.io/component: server
    app.kubernetes.io/instance: quorate
    app.kubernetes.io/name: quorate
    app.kubernetes.io/version: 0.4.0
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: quorate}
subjects:
  - {kind: ServiceAccount, name: "quorate"}
---
apiVersion: v1
kind: Service
metadata:
  name: quorate
  labels:
    app: quorate
    app.kubernetes.io/component: server
    app.kubernetes.io/instance: quorate
    app.kubernetes.io/name: quorate
    app.kubernetes.io/version: 0.4.0
spec:
  type: ClusterIP
  selector: {app: quorate}
  ports:
    - name: client
      port: 2181
      targetPort: client
---
# Gives each server a DNS name, such as quorate-0.quorate-members.
apiVersion: v1
kind: Service
metadata:
  name: quorate-members
  labels:
    app: quorate
    app.kubernetes.io/component: server
    app.kubernetes.io/instance: quorate
    app.kubernetes.io/name: quorate
    app.kubernetes.io/version: 0.4.0
spec:
  clusterIP: None
  # The servers must resolve each other's names to form a quorum, before any of them is ready.
  publishNotReadyAddresses: true
  selector: {app: quorate}
  ports:
    - {name: client, port: 2181}
    - {name: quorum, port: 2888}
    - {name: election, port: 3888}
    - {name: admin, port: 8080}
    - {name: metrics, port: 7000}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: quorate
  labels:
    app: quorate
    app.kubernetes.io/component: server
    app.kubernetes.io/instance: quorate
    app.kubernetes.io/name: quorate
    app.kubernetes.io/version: 0.4.0
spec:
  serviceName: quorate-members
  # The servers read this number from the API, so changing it restarts none of them.
  replicas: 3
  # An ensemble is founded only when all of its pods run, so they cannot start one at a time.
  podManagementPolicy: Parallel
  updateStrategy: {"type":"RollingUpdate"}
  minReadySeconds: 10
  selector:
    matchLabels: {app: quorate}
  template:
    metadata:
      labels:
        app: quorate
        app.kubernetes.io/component: server
        app.kubernetes.io/instance: quorate
        app.kubernetes.io/name: quorate
    spec:
      serviceAccountName: "quorate"
      automountServiceAccountToken: true
      # Covers the preStop hook's maximum wait plus the server's shutdown.
      terminationGracePeriodSeconds: 300
      enableServiceLinks: false
      securityContext:
        fsGroup: 1000
        fsGroupChangePolicy: OnRootMismatch
        runAsGroup: 1000
        runAsNonRoot: true
        runAsUser: 1000
        seccompProfile:
          type: RuntimeDefault
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
          - labelSelector:
              matchLabels:
                app: quorate
            topologyKey: kubernetes.io/hostname
      containers:
        - name: quorate
          image: "quorate:0.4.0"
          imagePullPolicy: IfNotPresent
          env:
            - {name: QUORATE_JOIN, value: "quorate-{ordinal}.quorate-members"}
            - {name: QUORATE_JOIN_SIZE, value: kubernetes}
            # With these, a program that does not know --join refuses this zoo.cfg instead of serving alone.
            - {name: ZOO_RECONFIG_ENABLED, value: "true"}
            - {name: ZOO_STANDALONE_ENABLED, value: "false"}
            # The super user, as super:PASSWORD.
            - name: QUORATE_LOGIN
              valueFrom:
                secretKeyRef: {name: "quorate", key: login, optional: true}
            # Keep snapshots and transaction logs on the same volume.
            - {name: ZOO_DATA_LOG_DIR, value: /data}
            - {name: ZOO_AUTOPURGE_PURGEINTERVAL, value: "24"}
            # A pod's own DNS name may not resolve yet when it starts.
            - {name: ZOO_LISTEN_ALLIPS_ENABLED, value: "true"}
            - {name: ZOO_ENABLE_PROMETHEUS_METRICS, value: "true"}
          # An image from before --join rejects the option. It would ignore the variable, and start standalone.
          args: [quorate, serve, /conf/zoo.cfg, --join, $(QUORATE_JOIN)]
          ports:
            - {name: client, containerPort: 2181}
            - {name: quorum, containerPort: 2888}
            - {name: election, containerPort: 3888}
            - {name: admin, containerPort: 8080}
            - {name: metrics, containerPort: 7000}
          # Restarts a server that is hung. A server without a quorum still passes this probe.
          livenessProbe:
            httpGet:
              path: /commands/health
              port: admin
            timeoutSeconds: 5
          # Only a synchronised voter is ready. Clients are routed to such servers, and rolling updates wait for them.
          readinessProbe:
            failureThreshold: 2
            httpGet:
              path: /commands/ready
              port: admin
            periodSeconds: 5
            timeoutSeconds: 5
          lifecycle:
            preStop:
              exec:
                command: [quorate, may-stop, --config, /conf/zoo.cfg, --wait, 280s]
          securityContext:
            allowPrivilegeEscalation: false
            capabilities:
              drop:
              - ALL
            readOnlyRootFilesystem: true
          resources:
            limits:
              memory: 1Gi
            requests:
              cpu: 100m
              memory: 1Gi
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: scratch, mountPath: /conf, subPath: conf}
            - {name: scratch, mountPath: /logs, subPath: logs}
            - {name: scratch, mountPath: /tmp, subPath: tmp}
      volumes:
        - name: scratch
          emptyDir: {}
  # Kubernetes does not let these change, so they lack the labels of the other objects.
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: ["ReadWriteOnce"]
        resources:
          requests: {storage: 10Gi}
