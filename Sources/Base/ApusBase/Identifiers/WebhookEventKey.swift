/// The deduplication keys of messages that webhooks deliver.
package enum WebhookEventKey {
    package static let prefix = "apus:webhook:"
    /// The prefix of the caller name that the gateway uses when it delivers a webhook event to an actor.
    package static let senderPrefix: String = "webhook:"
    /// How long webhook keys are kept. This is longer than for other keys, because Stripe can resend an
    /// event for 30 days.
    package static let retentionMicros: UInt64 = 31 * 86_400 * 1_000_000
}
