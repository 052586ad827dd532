package peer

// Deprecated: Use [TxnVerificationLane].
const QuestionsLane = TxnVerificationLane
