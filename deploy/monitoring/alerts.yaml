# Written by `thalweg generate prometheus-alerts`.
groups:
  - name: thalweg
    rules:
      - alert: ThalwegNodeDown
        expr: "up{job=\"thalweg\"} == 0"
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} does not answer"
          remedy: "look at the node's log; start it again, its data stays"
      - alert: ThalwegPartitionsOffline
        expr: "max(thalweg_coordinator_partitions_offline) > 0"
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} partitions have no leader: nobody can write or read them"
          remedy: "thalweg cluster health names them; bring the brokers back that have their replicas"
      - alert: ThalwegUnderMinIsr
        expr: "thalweg_partitions_under_min_isr > 0"
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} partitions led by {{ $labels.instance }} refuse acks=all"
          remedy: "thalweg cluster health names them; bring the brokers back that have their replicas"
      - alert: ThalwegUnderReplicated
        expr: "thalweg_partitions_under_replicated > 0"
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} partitions led by {{ $labels.instance }} lack a replica in sync"
          remedy: "thalweg cluster health names them; a broker is down, or its disk or network too slow"
      - alert: ThalwegLogOffline
        expr: "thalweg_partitions_offline > 0"
        for: 0m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} logs of {{ $labels.instance }} are offline: their disk failed, or they are damaged"
          remedy: "see the node's log and the kernel's; replace the disk, restart the node"
      - alert: ThalwegBrokerFenced
        expr: "thalweg_fenced == 1"
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} runs and may not lead: it reaches no coordinator"
          remedy: "thalweg coordinator list; the network between the two, the coordinators' logs"
      - alert: ThalwegNoCoordinatorLeads
        expr: "(sum(thalweg_coordinator_leader) or vector(0)) < 1"
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "no coordinator leads: nothing can be changed, and no new leaders of partitions are chosen"
          remedy: "start coordinators until more than half of them run"
      - alert: ThalwegVoterSilent
        expr: "max(thalweg_coordinator_voters_silent) > 0"
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} voting coordinators do not respond to their leader"
          remedy: "thalweg cluster health names them and says what to do"
      - alert: ThalwegReplicaDamaged
        expr: "thalweg_replicas_damaged > 0"
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} replicas on {{ $labels.instance }} are damaged and not yet repaired"
          remedy: "thalweg cluster health names them; check the disk"
      - alert: ThalwegCompactionFails
        expr: "thalweg_cleaner_partitions_failed > 0"
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} replicas on {{ $labels.instance }} cannot be compacted and keep growing"
          remedy: "the node's log names them; thalweg topic why-kept TOPIC gives the reason"
      - alert: ThalwegElectionsDoNotEnd
        expr: "changes(thalweg_coordinator_raft_term[10m]) > 5"
        for: 0m
        labels: {severity: warning}
        annotations:
          summary: "the coordinators' leader has changed {{ $value }} times in ten minutes"
          remedy: "look for a disk under coordinator/ or a network that stalls for longer than half a second"
      - alert: ThalwegDiskHangs
        expr: "thalweg_oldest_unflushed_seconds > 1"
        for: 10s
        labels: {severity: critical}
        annotations:
          summary: "a flush of {{ $labels.instance }} has been running for {{ $value }} s"
          remedy: "see the kernel's log; stop the broker in order, so that others lead"
      - alert: ThalwegDiskFull
        expr: "thalweg_log_dir_free_bytes < 1e9"
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.dir }} of {{ $labels.instance }} has less than 1 GB left; producing is refused at log.dir.reserve.bytes"
          remedy: "thalweg topic why-kept TOPIC; lower retention, delete topics, or add space"
      - alert: ThalwegGroupBehind
        expr: "max by (group, topic) (thalweg_group_lag_seconds) > 300"
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.group }} is {{ $value }} s behind in {{ $labels.topic }}"
          remedy: "thalweg group describe GROUP; thalweg group explain GROUP"
      - alert: ThalwegTransactionOpen
        expr: "thalweg_oldest_open_transaction_seconds > 900"
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "a transaction on {{ $labels.instance }} has held read_committed consumers back for {{ $value }} s"
          remedy: "thalweg doctor; thalweg txn describe ID; thalweg txn abort ID"
      - alert: ThalwegConnectionsRefused
        expr: "rate(thalweg_connections_refused_total[5m]) > 0"
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} turns clients away: max.connections or max.connections.per.ip"
          remedy: "thalweg doctor; raise the limit, or find who connects so often"
