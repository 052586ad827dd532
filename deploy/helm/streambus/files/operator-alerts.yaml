# For the metrics on port 8080 of the operator. Its scrape job must not be named streambus, which is that of the nodes.
groups:
  - name: streambus-operator
    rules:
      - alert: StreambusOperatorDown
        expr: absent(streambus_operator_last_reconciliation_timestamp_seconds > time() - 300)
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: The operator is not working, so rollouts and the deletion of users wait. Check its pod and its log
      - alert: StreambusOperatorBlocked
        expr: max by (cluster, namespace, condition) (streambus_operator_condition{warning="true"})
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: A rollout, a scaling, an expansion or a deletion is blocked. streambus-operator wait prints the cause
      - alert: StreambusRolloutUnfinished
        expr: max by (cluster, namespace) (streambus_operator_condition{condition="RolledOut", reason!~"Done|Maintenance"})
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: Some pods are still outdated or unready. streambus-operator wait prints the cause
      - alert: StreambusResourcesNotReady
        expr: sum by (cluster, namespace, kind) (streambus_operator_resources{state!~"Ready|Unmanaged|ReconciliationPaused"}) > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: The spec or the deletion of a topic or user is not in effect. Its condition Ready names the remedy
      - alert: StreambusUserOrphaned
        expr: max by (cluster, namespace) (streambus_operator_orphaned_user) > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: A user can still log in, although its KafkaUser is gone. It is in `kubectl get secrets -l streambus.io/kind=KafkaUser`. Apply the resource again, and then keep or delete it
