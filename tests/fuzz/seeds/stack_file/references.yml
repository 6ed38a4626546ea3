services:
  web:
    image: a
    restart: on-failure:3
    ports: ["127.0.0.1:80-81:8080-8081/udp", "[::1]:5:6", {target: 9, published: 9, mode: host}]
    tmpfs: /run:size=1m,mode=1777
    volumes: [./a:/a:ro, ~/b:/b, "data:/c:nocopy,z", {type: tmpfs, target: /d, tmpfs: {size: 1k, mode: 0700}}]
    networks: {front: {aliases: [www], ipv4_address: 10.0.0.3}}
    secrets: [db, {source: db, target: pw, uid: "1", mode: 0400, x-on-change: "signal:HUP"}]
    configs: [site]
volumes: {data: {driver_opts: {type: nfs}}}
networks: {front: {internal: true, ipam: {config: [{subnet: 10.0.0.0/24}]}}}
secrets: {db: {file: ./db}, key: {external: true, name: k}}
configs: {site: {content: x, template_driver: golang}}
