#!/usr/bin/env bash
# Runs one Apache Kafka broker on HOST:9092 until it is killed. With a PASSWORD for the users admin
# and app, it requires SASL, enforces ACLs and creates topics automatically.
#
#   bash kafka.sh DIR HOST [PASSWORD]
set -euo pipefail
dir="$1" host="$2" password="${3:-}"

classpath="${SKEIN_KAFKA_CLASSPATH:-$dir/classpath}"
[ -s "$classpath" ] || mvn -q -B -f "$(dirname "$0")/../lagmonitor/pom.xml" dependency:build-classpath -Dmdep.outputFile="$classpath"

cat >"$dir/server.properties" <<PROPERTIES
process.roles=broker,controller
node.id=1
controller.quorum.voters=1@$host:9093
controller.listener.names=CONTROLLER
inter.broker.listener.name=INTERNAL
listeners=CLIENT://$host:9092,CONTROLLER://$host:9093,INTERNAL://$host:9094
listener.security.protocol.map=CLIENT:${password:+SASL_}PLAINTEXT,CONTROLLER:PLAINTEXT,INTERNAL:PLAINTEXT
log.dirs=$dir/data
offsets.topic.num.partitions=8
offsets.topic.replication.factor=1
transaction.state.log.replication.factor=1
transaction.state.log.min.isr=1
transaction.state.log.num.partitions=1
log.cleaner.backoff.ms=500
log.retention.check.interval.ms=1000
log.initial.task.delay.ms=1000
group.initial.rebalance.delay.ms=0
group.consumer.assignment.interval.ms=0
group.consumer.assignor.offload.enable=false
group.min.session.timeout.ms=1000
group.share.assignment.interval.ms=0
group.share.assignor.offload.enable=false
group.share.min.record.lock.duration.ms=1000
share.coordinator.state.topic.replication.factor=1
share.coordinator.state.topic.min.isr=1
share.coordinator.state.topic.num.partitions=1
PROPERTIES

format=()
if [ -z "$password" ]; then
  echo auto.create.topics.enable=false >>"$dir/server.properties"
else
  login=org.apache.kafka.common.security
  cat >>"$dir/server.properties" <<PROPERTIES
authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
super.users=User:admin;User:ANONYMOUS
listener.name.client.sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256,SCRAM-SHA-512,OAUTHBEARER
listener.name.client.plain.sasl.jaas.config=$login.plain.PlainLoginModule required user_admin="$password" user_app="$password";
listener.name.client.scram-sha-256.sasl.jaas.config=$login.scram.ScramLoginModule required;
listener.name.client.scram-sha-512.sasl.jaas.config=$login.scram.ScramLoginModule required;
listener.name.client.oauthbearer.sasl.jaas.config=$login.oauthbearer.OAuthBearerLoginModule required unsecuredLoginStringClaim_sub="kafka";
PROPERTIES
  format=(--add-scram "SCRAM-SHA-256=[name=app,password=$password]" --add-scram "SCRAM-SHA-512=[name=app,password=$password]")
fi

java=(java -Xmx768m -XX:TieredStopAtLevel=1 -XX:+UseSerialGC -cp "$(cat "$classpath")")
"${java[@]}" kafka.tools.StorageTool format --cluster-id differentialTestAAAAAA --config "$dir/server.properties" "${format[@]}"
exec "${java[@]}" kafka.Kafka "$dir/server.properties"
