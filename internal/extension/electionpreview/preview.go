// Package electionpreview defines the messages with which `streambus partition elect --dry-run` asks the controller whom an unclean election
// would choose. They travel as JSON in extension.ElectionPreview, from admin/operations/partition_elect.go to broker/elector.go. The package has
// no logic, so that both may import it.
package electionpreview

// MaxPartitions limits a Request.
const MaxPartitions = 1000

// Request names partitions.
type Request struct {
	Partitions []Partition `json:"partitions"`
}

// Partition is a partition of a topic.
type Partition struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
}

// Response has the leader that each partition has or would get, in the order of the request; -1 if the election would fail.
type Response struct {
	Leaders []int32 `json:"leaders"`
}
