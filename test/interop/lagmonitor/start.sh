#!/usr/bin/env bash
# Starts one Apache Kafka 4 broker (KRaft, no ZooKeeper) on loopback and stays until it ends. Maven fetches it as an ordinary library.
#
#   bash test/interop/lagmonitor/start.sh DIR PORT
#
# DIR takes its data and logs; PORT is where clients connect, and PORT+1 is the controller's. On PORT+2 clients log in over TLS, as monitor with the
# password hush, by each mechanism; DIR/cert.pem is the certificate there. OAUTHBEARER takes tokens that nobody has signed.
set -euo pipefail
here="$(cd "$(dirname "$0")" && pwd)"
dir="$1" port="$2"
mkdir -p "$dir"

# The class path is kept for the next time: asking Maven takes seconds.
classpath="${SKEIN_KAFKA_CLASSPATH:-$dir/classpath}"
[ -s "$classpath" ] || mvn -q -B -f "$here/pom.xml" dependency:build-classpath -Dmdep.outputFile="$classpath"

key=(-keystore "$dir/key.p12" -storepass secret -alias kafka)
if [ ! -s "$dir/cert.pem" ]; then
  keytool -genkeypair "${key[@]}" -keyalg EC -dname CN=kafka -ext san=ip:127.0.0.1 -validity 30
  keytool -exportcert "${key[@]}" -rfc -file "$dir/cert.pem"
fi

login=org.apache.kafka.common.security
cat >"$dir/server.properties" <<PROPERTIES
process.roles=broker,controller
node.id=1
controller.quorum.voters=1@127.0.0.1:$((port + 1))
listeners=PLAINTEXT://127.0.0.1:$port,CONTROLLER://127.0.0.1:$((port + 1)),LOGIN://127.0.0.1:$((port + 2))
advertised.listeners=PLAINTEXT://127.0.0.1:$port,LOGIN://127.0.0.1:$((port + 2))
listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,LOGIN:SASL_SSL
listener.name.login.sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256,SCRAM-SHA-512,OAUTHBEARER
listener.name.login.plain.sasl.jaas.config=$login.plain.PlainLoginModule required user_monitor="hush";
listener.name.login.scram-sha-256.sasl.jaas.config=$login.scram.ScramLoginModule required;
listener.name.login.scram-sha-512.sasl.jaas.config=$login.scram.ScramLoginModule required;
listener.name.login.oauthbearer.sasl.jaas.config=$login.oauthbearer.OAuthBearerLoginModule required unsecuredLoginStringClaim_sub="kafka";
listener.name.login.ssl.keystore.type=PKCS12
listener.name.login.ssl.keystore.location=$dir/key.p12
listener.name.login.ssl.keystore.password=secret
controller.listener.names=CONTROLLER
log.dirs=$dir/data
offsets.topic.num.partitions=8
offsets.topic.replication.factor=1
transaction.state.log.replication.factor=1
transaction.state.log.min.isr=1
transaction.state.log.num.partitions=1
log.cleaner.backoff.ms=500
share.coordinator.state.topic.replication.factor=1
share.coordinator.state.topic.min.isr=1
group.initial.rebalance.delay.ms=0
group.min.session.timeout.ms=1000
auto.create.topics.enable=false
PROPERTIES

options=(-Xmx768m -XX:TieredStopAtLevel=1 -XX:+UseSerialGC -cp "$(cat "$classpath")")
if [ ! -e "$dir/data/meta.properties" ]; then
  java "${options[@]}" kafka.tools.StorageTool format --cluster-id lagMonitorTestAAAAAAAA --config "$dir/server.properties" \
    --add-scram 'SCRAM-SHA-256=[name=monitor,password=hush]' --add-scram 'SCRAM-SHA-512=[name=monitor,password=hush]' >"$dir/format.log" 2>&1 ||
    { cat "$dir/format.log" >&2; exit 1; }
fi
exec java "${options[@]}" kafka.Kafka "$dir/server.properties" >"$dir/kafka.log" 2>&1
