package doctor

// Severity is how bad a finding is.
type Severity string

// A problem prevents some clients from working. A warning may do so, or will later.
const (
	OK      Severity = "ok"
	Warning Severity = "warning"
	Problem Severity = "problem"
)

// Finding is one result of the examination. Why and Do are empty if everything is in order.
type Finding struct {
	Subject  string   `json:"subject"` // "bootstrap host:port", "broker 1 at host:port", "cluster"
	Severity Severity `json:"severity"`
	What     string   `json:"what"`
	Why      string   `json:"why,omitempty"` // why it matters
	Do       string   `json:"do,omitempty"`  // what to do about it
}

// Reached is a broker with its advertised address, and the bootstrap address that returned it.
type Reached struct {
	Bootstrap  string   `json:"bootstrap"`
	Broker     int32    `json:"broker"`
	Advertised string   `json:"advertised"`
	Rack       string   `json:"rack,omitempty"`
	Addresses  []string `json:"addresses"` // local DNS result for the advertised host
	Answers    string   `json:"answers"`   // short description of the probe result
}

// Report is the result. Findings are in the order of the steps.
type Report struct {
	ClusterID  string    `json:"clusterId,omitempty"`
	Controller *int32    `json:"controller,omitempty"`
	Brokers    []Reached `json:"brokers"`
	Findings   []Finding `json:"findings"`
	Problems   int       `json:"problems"`
	Warnings   int       `json:"warnings"`
}

func (r *Report) add(list ...Finding) {
	for _, f := range list {
		switch f.Severity {
		case Problem:
			r.Problems++
		case Warning:
			r.Warnings++
		}
		r.Findings = append(r.Findings, f)
	}
}

// Healthy reports whether no problem was found. Warnings don't count.
func (r *Report) Healthy() bool { return r.Problems == 0 }
