services:
  web:
    image: "nginx:${SET:-1}"
    entrypoint: sh -c 'a "b"'
    command: [a, $$b, "${EMPTY:+x}"]
    environment: {A: 1.50, B: , C: 0x1f}
    env_file: a.env
    user: "1:2"
    group_add: [3]
    init: true
    stop_signal: int
    stop_grace_period: 1m30s
    healthcheck: {test: [CMD, up], interval: 1.5s, retries: 3}
    logging: {driver: local, options: {max-size: 1m}}
    cap_add: [NET_ADMIN]
    dns: 10.0.0.1
    extra_hosts: ["db:10.0.0.2"]
    sysctls: [net.core.somaxconn=9]
    ulimits: {nproc: 9, nofile: {soft: 1, hard: -1}}
    devices: ["/dev/a:/dev/b:rw"]
    shm_size: 1.5gb
    oom_score_adj: -5
    deploy:
      replicas: 2
      labels: [a=b]
      resources: {limits: {cpus: "0.5", memory: 64M, pids: 9}}
      placement: {constraints: [node.role == worker]}
      restart_policy: {condition: on-failure, delay: 5s, max_attempts: 3}
      update_config: {parallelism: 2, max_failure_ratio: 0.2, order: start-first}
