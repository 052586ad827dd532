package tier

// Deprecated: Use [ManifestRejected].
type ManifestRefused = ManifestRejected

// Deprecated: Use [ErrCorrupt].
var ErrDamaged = ErrCorrupt
