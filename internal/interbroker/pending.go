package interbroker

import "sync"

// pendingRequests matches responses to the requests that were sent on dialed data connections.
type pendingRequests[Resp any] struct {
	mu      sync.Mutex
	last    uint64                          // under mu: id of the latest request
	waiting map[Conn]map[uint64]chan<- Resp // under mu: of the open connections
}

func newPendingRequests[Resp any]() *pendingRequests[Resp] {
	return &pendingRequests[Resp]{waiting: map[Conn]map[uint64]chan<- Resp{}}
}

// Connected implements DataHandler.
func (p *pendingRequests[Resp]) Connected(c Conn) {
	if !c.Dialed() {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.waiting[c] = map[uint64]chan<- Resp{}
}

// Disconnected implements DataHandler. It closes the channels of the pending requests.
func (p *pendingRequests[Resp]) Disconnected(c Conn) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, responses := range p.waiting[c] {
		close(responses)
	}
	delete(p.waiting, c)
}

// await registers a request and returns its id, or false if c is closed. responses must have
// capacity for one value.
func (p *pendingRequests[Resp]) await(c Conn, responses chan<- Resp) (uint64, bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	byID, ok := p.waiting[c]
	if !ok {
		return 0, false
	}
	p.last++
	byID[p.last] = responses
	return p.last, true
}

func (p *pendingRequests[Resp]) forget(c Conn, id uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.waiting[c], id)
}

// deliver passes a response to the sender of the request. It returns false if that has given up.
func (p *pendingRequests[Resp]) deliver(c Conn, id uint64, resp Resp) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	responses, ok := p.waiting[c][id]
	if ok {
		delete(p.waiting[c], id)
		responses <- resp
	}
	return ok
}
