package peer

// The lanes that this program uses. Each has its own purpose, because an answer that waits for replicas holds up all that come behind it on its
// connection. A lane of the followers must not have others' requests at all: what waits there for replicas would wait for the very answer behind it.
const (
	LagLane       = iota + 10 // where logs end, for the lag of groups
	SignLane                  // signs of life, which must come soon
	MarkersLane               // the ends of transactions
	QuestionsLane             // whether a transaction is open
	SharesLane                // the state of share groups
	LettersLane               // dead letters of share groups
	LinksLane                 // what nodes ask each other about links
	OffsetsLane               // ListOffsets of followers
	HealthLane                // the health status of brokers
	FetchLane                 // Fetch of followers: twice num.replica.fetchers lanes from here on
)
