// Throws for the bad messages of a queue. See runBesideFailures in failing_test.go.

import com.amazon.sqs.javamessaging.ProviderConfiguration;
import com.amazon.sqs.javamessaging.SQSConnectionFactory;
import jakarta.jms.JMSException;
import jakarta.jms.Message;
import jakarta.jms.Session;
import jakarta.jms.TextMessage;
import software.amazon.awssdk.auth.credentials.EnvironmentVariableCredentialsProvider;
import software.amazon.awssdk.services.sqs.SqsClient;

void main() throws Exception {
  var sqs =
      SqsClient.builder()
          .endpointOverride(URI.create(System.getenv("AWS_ENDPOINT_URL")))
          .credentialsProvider(EnvironmentVariableCredentialsProvider.create())
          .build();
  var connection = new SQSConnectionFactory(new ProviderConfiguration(), sqs).createConnection();
  var session = connection.createSession(false, Session.AUTO_ACKNOWLEDGE);
  session.createConsumer(session.createQueue("jobs")).setMessageListener(this::run);
  connection.start();
  Thread.currentThread().join();
}

void run(Message message) {
  try {
    String body = ((TextMessage) message).getText();
    if (body.startsWith("bad")) {
      throw new IllegalArgumentException(body);
    }
    IO.println("done " + body);
  } catch (JMSException e) {
    throw new IllegalStateException(e);
  }
}
