import ApusBase
import ApusProtocol

extension AttributeCondition {
    /// Creates a condition that matches if the named attribute equals `value`.
    public init(_ name: String, _ value: some SearchValue) { self.init(name, .equal, value) }

    /// Creates a condition that matches if the named attribute equals the raw value of `value`.
    @_disfavoredOverload
    public init<Value: RawRepresentable>(_ name: String, _ value: Value) where Value.RawValue: SearchValue {
        self.init(name, .equal, value.rawValue)
    }

    /// Creates a condition that compares an attribute with a value.
    public init<Value: SearchValue>(_ name: String, _ comparison: Comparison, _ value: Value) {
        // A value that cannot be indexed, such as NaN, is sent as its description, and the node rejects it.
        let content = value is any BinaryInteger ? nil : Value.searchEncoding.encode(value)
        self.init(name: name, comparison, text: content?.text ?? "\(value)")
    }
}
