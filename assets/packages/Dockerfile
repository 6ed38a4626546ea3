# Puts a static program into an image. The manual's page `install` shows how to build and use it. Another BASE, such as alpine,
# adds a shell, which the jobs of some CI systems need.
ARG BASE=scratch
FROM $BASE
COPY wardroom /usr/bin/wardroom
# Without these, a manager trusts no store and no issuer of CI identities.
COPY ca-certificates.crt /etc/ssl/certs/
ENTRYPOINT ["/usr/bin/wardroom"]
