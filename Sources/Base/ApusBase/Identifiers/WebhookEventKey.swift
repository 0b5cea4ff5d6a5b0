/// The deduplication keys of messages that webhooks deliver.
package enum WebhookEventKey {
    package static let prefix = "apus:webhook:"
    /// The start of the caller name under which the gateway sends an event.
    package static let senderPrefix: String = "webhook:"
    /// How long webhook keys are kept. This is longer than for other keys, because Stripe can resend an
    /// event for 30 days.
    package static let retentionMicros: UInt64 = 31 * 86_400 * 1_000_000
}
