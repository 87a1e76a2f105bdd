# Three brokers on one machine, each with its own volume:
#
#   docker compose up --build -d
#   curl -d 'hello' 'http://127.0.0.1:9250/v1/topic/greetings/messages'
#   docker compose exec skein-0 /broker cluster status
#   docker compose kill skein-1       # its range fails over
#   docker compose start skein-1      # it catches up and leads again
#
# Broker 0 publishes ports 9250-9254 on the host and forwards requests to the other brokers.

name: skein

x-broker: &broker
  build: .
  image: skein
  restart: unless-stopped
  read_only: true
  environment: &environment
    SKEIN_BROKERS: skein-0,skein-1,skein-2
  stop_grace_period: 40s

services:
  skein-0:
    <<: *broker
    environment: { <<: *environment, SKEIN_ORDINAL: "0" }
    volumes: ["data-0:/data"]
    ports: ["127.0.0.1:9250-9254:9250-9254"]
  skein-1:
    <<: *broker
    environment: { <<: *environment, SKEIN_ORDINAL: "1" }
    volumes: ["data-1:/data"]
  skein-2:
    <<: *broker
    environment: { <<: *environment, SKEIN_ORDINAL: "2" }
    volumes: ["data-2:/data"]

volumes:
  data-0:
  data-1:
  data-2:
