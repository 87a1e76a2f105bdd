# Three brokers on one machine, each with its own volume:
#
#   docker compose up --build -d
#   curl -d 'hello' 'http://127.0.0.1:9250/v1/topic/greetings/messages'
#   docker compose exec skein-0 /broker cluster status
#   docker compose kill skein-1       # its range fails over
#   docker compose start skein-1      # it catches up and leads again
#
# Broker 0 publishes ports 9250-9254 on the host and forwards requests to the other brokers.
# Kafka clients use localhost:9092 on the host, or skein-0:9092 in other containers.

name: skein

x-broker: &broker
  build: .
  image: skein
  restart: unless-stopped
  read_only: true
  environment: &environment
    # Anyone who can connect has full access, so the ports are published only on 127.0.0.1.
    SKEIN_AUTH: "off"
    SKEIN_BROKERS: skein-0,skein-1,skein-2
    SKEIN_KAFKA_PORT: "9092"
    # The host cannot resolve container names, so its listener advertises the published ports.
    SKEIN_KAFKA_EXTERNAL_PORT: "19092"
    SKEIN_KAFKA_EXTERNAL_ADVERTISE: "127.0.0.1:{ordinal+9092}"
  stop_grace_period: 40s

services:
  skein-0:
    <<: *broker
    environment: { <<: *environment, SKEIN_ORDINAL: "0" }
    volumes: ["data-0:/data"]
    ports: ["127.0.0.1:9250-9254:9250-9254", "127.0.0.1:9092:19092"]
  skein-1:
    <<: *broker
    environment: { <<: *environment, SKEIN_ORDINAL: "1" }
    volumes: ["data-1:/data"]
    ports: ["127.0.0.1:9093:19092"]
  skein-2:
    <<: *broker
    environment: { <<: *environment, SKEIN_ORDINAL: "2" }
    volumes: ["data-2:/data"]
    ports: ["127.0.0.1:9094:19092"]

volumes:
  data-0:
  data-1:
  data-2:
