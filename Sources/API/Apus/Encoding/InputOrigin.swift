/// The source of an input, which decides whether a bare number can be a date.
package enum InputOrigin: Sendable {
    /// A new value from a client, an operator or a worker.
    case client
    /// A value that an actor has encoded, or that a node has already accepted. Earlier releases stored dates
    /// without a marker.
    case stored
}
