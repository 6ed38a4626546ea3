# Alerting rules for the metrics of `wardroom metrics`, scraped as the job `wardroom`. Name this file under `rule_files`.
# If the cluster sends its alerts to the same Alertmanager, leave out WardroomFinding, or each finding arrives twice.
# With several clusters, give the targets of each a label such as `cluster`, or one hides the failure of another.
groups:
  - name: wardroom
    rules:
      - alert: WardroomDown
        expr: max without (instance) (wardroom_up{job="wardroom"}) == 0 or max without (instance) (up{job="wardroom"}) == 0
        for: 1m
        labels:
          severity: failure
        annotations:
          summary: No manager of the cluster answers, or its metrics are not served.
          command: wardroom doctor
      - alert: WardroomNoLeader
        expr: max without (instance) (wardroom_has_leader) == 0
        for: 1m
        labels:
          severity: failure
        annotations:
          summary: The cluster has no leader, so nothing can be changed and it sends no alerts.
          command: wardroom raft status
      - alert: WardroomFinding
        expr: max by (job, name, severity) (wardroom_findings{severity=~"failure|warning", name!="quorum"}) > 0
        for: 1m
        annotations:
          summary: "The check {{ $labels.name }} has {{ $value }} finding(s)."
          command: wardroom status
      - alert: WardroomElections
        expr: max without (instance) (delta(wardroom_raft_term[15m])) >= 4
        labels:
          severity: warning
        annotations:
          summary: The managers have held several elections within 15 minutes; check their disks and their network.
          command: wardroom raft status
