package handover

import (
	"encoding/json"
	"io"
	"time"
)

const (
	// maxWait keeps the pause below the default request timeouts of producers. Two session timeouts apply if that is less.
	maxWait = 8 * time.Second
	// commitTime and timePerPartition are how long the partitions stay paused after the choice, for it to be committed and applied.
	commitTime       = 3 * time.Second
	timePerPartition = 200 * time.Microsecond
	// networkMargin and networkRoundTrips allow for connecting to a leader, or for its response.
	networkMargin     = 500 * time.Millisecond
	networkRoundTrips = 6
)

// Exchange is the controller's side of one request. It does no I/O of its own, so that the simulator can run it too.
type Exchange struct {
	Request Request
	// Timeout limits the whole exchange.
	Timeout time.Duration

	sent    time.Time
	grace   time.Duration
	decided []bool
	pending int
}

// Begin sets the times of a request that will be sent after now.
func Begin(req Request, now time.Time, sessionTimeout, roundTrip time.Duration) *Exchange {
	wait := min(maxWait, 2*sessionTimeout)
	network := networkMargin + networkRoundTrips*roundTrip
	grace := commitTime<<req.Repetitions + time.Duration(len(req.Partitions))*timePerPartition + 2*network
	req.WaitMillis = wait.Milliseconds()
	req.PauseMillis = (wait + grace).Milliseconds()
	return &Exchange{
		Request: req, Timeout: wait + 2*network, sent: now, grace: grace, decided: make([]bool, len(req.Partitions)), pending: len(req.Partitions),
	}
}

// Run sends the request, and calls deliver for each response until all partitions have a choice.
func (x *Exchange) Run(conn io.ReadWriter, deliver func(Result)) error {
	body, err := json.Marshal(x.Request)
	if err == nil {
		_, err = conn.Write(body)
	}
	responses := json.NewDecoder(io.LimitReader(conn, MaxRequestBytes))
	for err == nil && x.pending > 0 {
		var resp Response
		err = responses.Decode(&resp)
		if err == nil {
			x.receive(resp, deliver)
		}
	}
	return err
}

func (x *Exchange) receive(resp Response, deliver func(Result)) {
	result := Result{Request: x.Request.ID, Expires: x.sent.Add(time.Duration(resp.WaitedMillis)*time.Millisecond + x.grace/2)}
	for _, c := range resp.Choices {
		if c.Index < 0 || c.Index >= len(x.decided) || x.decided[c.Index] {
			continue
		}
		x.decided[c.Index] = true
		x.pending--
		c.Topic = x.Request.Partitions[c.Index].TopicID()
		c.Partition = x.Request.Partitions[c.Index].Partition
		result.Choices = append(result.Choices, c)
	}
	deliver(result)
}

// Failure returns the result for the partitions that have no choice after Run has failed. With retry, the controller asks again.
func (x *Exchange) Failure(now time.Time, retry bool) Result {
	result := Result{Request: x.Request.ID}
	if !retry {
		result.Expires = now.Add(x.Timeout)
	}
	for i, p := range x.Request.Partitions {
		if !x.decided[i] {
			result.Choices = append(result.Choices, Choice{Index: i, Topic: p.TopicID(), Partition: p.Partition, Successor: NoSuccessor, Unknown: true})
		}
	}
	return result
}
