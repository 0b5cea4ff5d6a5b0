services:
  node:
    build:
      context: .
      additional_contexts:
        apus: '../..'
    # Only this machine can reach the published port. Before you change that, replace APUS_ANONYMOUS with
    # APUS_OPERATOR_TOKEN.
    environment:
      APUS_ANONYMOUS: "1"
    ports:
      - "127.0.0.1:7420:7420"
    volumes:
      - data:/var/lib/apus
    restart: unless-stopped

volumes:
  data:
