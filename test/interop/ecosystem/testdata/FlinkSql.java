// Runs each argument as an SQL statement on an embedded Flink cluster, and exits if one fails. The
// system property flink.NAME sets the option NAME.

import org.apache.flink.configuration.Configuration;
import org.apache.flink.table.api.TableEnvironment;

void main(String[] statements) {
    Configuration config = new Configuration();
    config.setString("parallelism.default", "1");
    config.setString("rest.bind-address", "127.0.0.1");
    config.setString("jobmanager.bind-host", "127.0.0.1");
    for (String name : System.getProperties().stringPropertyNames()) {
        if (name.startsWith("flink.")) {
            config.setString(name.substring("flink.".length()), System.getProperty(name));
        }
    }
    TableEnvironment tables = TableEnvironment.create(config);
    try {
        for (String statement : statements) {
            tables.executeSql(statement).await();
        }
    } catch (Exception e) {
        e.printStackTrace();
        System.exit(1);
    }
}
