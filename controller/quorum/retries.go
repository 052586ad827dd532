package quorum

// reportRetry reports the failure of a background operation that will be retried. It does nothing if err is nil or the
// node is stopping.
func (s *stream) reportRetry(operation string, err error, attrs ...any) {
	if err == nil || s.isClosing() {
		return
	}
	if s.onRetry != nil {
		s.onRetry(operation, err, attrs...)
	} else if _, due := s.repeats.allow(operation); due {
		s.log.Warn("operation failed, retrying", append([]any{"operation", operation, "error", err}, attrs...)...)
	}
}
