package wire

// Deprecated: Use [LinkResponse].
type LinkAnswer = LinkResponse
