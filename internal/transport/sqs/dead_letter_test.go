package sqs_test

import "testing"

// Tools that move dead letters back to a FIFO queue send them with the deduplication id that they received.
func TestFIFODeadLetterCanBeSentBack(t *testing.T) {
	inBothProtocols(t, testFIFODeadLetterCanBeSentBack)
}

func testFIFODeadLetterCanBeSentBack(t *testing.T, b *broker) {
	dead := b.createQueue("dead.fifo", attributes{"FifoQueue": "true"})
	url := b.createQueue("jobs.fifo", attributes{"FifoQueue": "true", "RedrivePolicy": redriveTo("dead.fifo", "1")})
	message := request{"QueueUrl": url, "MessageBody": "poison", "MessageGroupId": "g", "MessageDeduplicationId": "d"}
	id := b.call("SendMessage", message).MessageID
	b.receiveOne(url, request{"VisibilityTimeout": 0})

	deduplicationID := b.receiveOne(dead, nil).Attributes["MessageDeduplicationId"]
	if deduplicationID != id {
		t.Fatalf("the dead letter has the deduplication id %q, want its message id %q", deduplicationID, id)
	}
	message["MessageDeduplicationId"] = deduplicationID
	b.call("SendMessage", message)
	if again := b.receiveOne(url, nil); again.MessageID == id {
		t.Errorf("received %+v, want a new message", again)
	}
}
