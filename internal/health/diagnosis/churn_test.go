package diagnosis

import "testing"

// Kafka Streams does not leave its group when it is closed, and its other members rejoin to complete each rebalance.
func TestCooperativeDeploymentIsNoWarning(t *testing.T) {
	w := newWorld(t, 1)
	w.run(30)
	stays := make([]Stay, 20)
	for i := range stays {
		w.churn.Depart(w.now(), stays[i], Departure{Member: w.self(), Cause: SessionTimeout})
		stays[i] = w.churn.Join(w.now(), "")
		j := (i + 1) % len(stays)
		stays[j] = w.churn.Rejoin(w.now(), stays[j], Departure{Member: w.self()})
		w.stays(50, "current")
	}
}
