package machine

// Deprecated: Use [Step.Reply].
func (s *Step) Answer(t Ticket, value any, err error) { s.Reply(t, value, err) }
