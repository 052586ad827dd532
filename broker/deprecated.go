package broker

// GroupCoordinator is the part of [Coordinators] that does not involve transactions.
//
// Deprecated: Use [Coordinators].
type GroupCoordinator interface {
	Submit(partition int32, input any, done func(value any, err error))
	Each(input any, done func(values []any, err error))
	Partitions() (n int32, ok bool)
}

// Deprecated: Use [Server.CreateOffsetsTopic].
func CreateOffsetsTopic(s *Server) { s.CreateOffsetsTopic() }

// Deprecated: Use [Server.CreateShareStateTopic].
func CreateShareStateTopic(s *Server) { s.CreateShareStateTopic() }
