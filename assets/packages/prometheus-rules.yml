# Alerting rules for `wardroom metrics`, scraped as the job `wardroom`. Add this file to `rule_files`.
# If the cluster also sends alerts to the same Alertmanager, remove WardroomFinding to avoid duplicates.
# If you have several clusters, distinguish their targets with a label such as `cluster`. Otherwise, a healthy cluster
# hides the failure of another cluster.
groups:
  - name: wardroom
    rules:
      - alert: WardroomDown
        expr: max without (instance) (wardroom_up{job="wardroom"}) == 0 or max without (instance) (up{job="wardroom"}) == 0
        for: 1m
        labels:
          severity: failure
        annotations:
          summary: All managers of the cluster are unreachable, or their metrics cannot be scraped.
          command: wardroom doctor
      - alert: WardroomNoLeader
        expr: max without (instance) (wardroom_has_leader) == 0
        for: 1m
        labels:
          severity: failure
        annotations:
          summary: The cluster has no leader, so it cannot accept changes or send alerts.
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
          summary: There were several leader elections within 15 minutes. Check the managers' disks and network.
          command: wardroom raft status
