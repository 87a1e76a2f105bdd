// Package ecosystem runs Flink SQL, Debezium, MirrorMaker 2 and @platformatic/kafka against three
// brokers with default settings, each while a broker is killed and restarted. It also runs Django's
// tasks and the outbox recipe.
//
// It needs the build tag ecosystem, a JDK, Maven, pip, micromamba and Debian's PostgreSQL. The tests
// install the tools themselves, in the user's cache directory.
package ecosystem
