import io.awspring.cloud.sqs.annotation.SqsListener;
import io.awspring.cloud.sqs.listener.SqsHeaders.MessageSystemAttributes;
import io.awspring.cloud.sqs.operations.MessagingOperationFailedException;
import io.awspring.cloud.sqs.operations.SqsTemplate;
import java.util.Map;
import java.util.Scanner;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.SpringBootConfiguration;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.messaging.handler.annotation.Header;
import software.amazon.awssdk.services.sqs.SqsAsyncClient;
import software.amazon.awssdk.services.sqs.model.QueueAttributeName;

/** Runs jobs with Spring Cloud AWS. See runJobs in frameworks_test.go for its input and output. */
@SpringBootConfiguration
@EnableAutoConfiguration
public class Worker {
  Worker(SqsAsyncClient sqs) {
    String dead = createQueue(sqs, "jobs-dead", Map.of("VisibilityTimeout", "5"));
    String arn = sqs.getQueueAttributes(r -> r.queueUrl(dead).attributeNames(QueueAttributeName.QUEUE_ARN))
        .join().attributes().get(QueueAttributeName.QUEUE_ARN);
    String policy = "{\"deadLetterTargetArn\":\"" + arn + "\",\"maxReceiveCount\":\"4\"}";
    createQueue(sqs, "jobs", Map.of("VisibilityTimeout", "5", "RedrivePolicy", policy));
    // The listener creates jobs.fifo.
  }

  static String createQueue(SqsAsyncClient sqs, String name, Map<String, String> attributes) {
    return sqs.createQueue(r -> r.queueName(name).attributesWithStrings(attributes)).join().queueUrl();
  }

  @SqsListener("jobs")
  void run(
      String job,
      @Header("origin") String origin,
      @Header(MessageSystemAttributes.SQS_APPROXIMATE_RECEIVE_COUNT) int deliveries)
      throws InterruptedException {
    IO.println("started " + job);
    boolean failsOnce = job.startsWith("flaky") && deliveries == 1;
    if (failsOnce || job.startsWith("poison")) {
      throw new IllegalStateException(job);
    }
    if (job.startsWith("slow")) {
      Thread.sleep(2500);
    }
    IO.println("done " + job + " " + origin);
  }

  @SqsListener(value = "jobs.fifo", messageVisibilitySeconds = "5")
  void runInOrder(String job, @Header("origin") String origin) {
    IO.println("done " + job + " " + origin);
  }

  @SqsListener("jobs-dead")
  void report(String job, @Header("origin") String origin) {
    IO.println("dead " + job + " " + origin);
  }

  public static void main(String[] args) throws InterruptedException {
    SqsTemplate template = SpringApplication.run(Worker.class, args).getBean(SqsTemplate.class);
    Scanner input = new Scanner(System.in);
    while (input.hasNextLine()) {
      String job = input.nextLine();
      while (!send(template, job)) {
        Thread.sleep(200);
      }
    }
  }

  static boolean send(SqsTemplate template, String job) {
    try {
      template.send(to -> {
        to.queue("jobs").payload(job).header("origin", "test");
        if (job.startsWith("ordered")) {
          to.queue("jobs.fifo").messageGroupId("group").messageDeduplicationId(job);
        }
      });
      return true;
    } catch (MessagingOperationFailedException e) {
      IO.println("resending " + job + " " + e.getCause());
      return false;
    }
  }
}
