# Writes a configuration file for a program that does not know wardroom, and updates it when a secret changes. The sidecar needs
# only wardroom's image (assets/packages/Dockerfile), and no access to the engine. To try it:
#
#   wardroom secret create session_key --generate 32
#   printf 'key={{ secret "session_key" | json }}\n' > app.tmpl
#   wardroom stack deploy -c sidecar.yml shop
#
# Both services run on every worker. The volume between them is in memory.

services:
  config:
    image: wardroom
    command: [render, --secrets-dir, /run/secrets, --watch, --mode, "0444", "/app.tmpl:/config/app.conf"]
    secrets: [session_key]
    configs: [{source: app_tmpl, target: /app.tmpl}]
    volumes: ["config:/config"]
    deploy: {mode: global}

  app:
    image: busybox
    command: sh -c 'until cat /config/app.conf; do sleep 1; done; exec sleep 1000'
    volumes: ["config:/config:ro"]
    deploy: {mode: global}

secrets:
  session_key: {external: true}

configs:
  app_tmpl: {file: app.tmpl}

volumes:
  config:
    driver_opts: {type: tmpfs, device: tmpfs}
