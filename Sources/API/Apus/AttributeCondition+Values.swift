import ApusBase
import ApusProtocol

extension AttributeCondition {
    /// Creates a condition that an attribute equals a value.
    public init(_ name: String, _ value: some SearchValue) { self.init(name, .equal, value) }

    /// Creates a condition that an attribute equals the raw value of an enumeration.
    @_disfavoredOverload
    public init<Value: RawRepresentable>(_ name: String, _ value: Value) where Value.RawValue: SearchValue {
        self.init(name, .equal, value.rawValue)
    }

    /// Creates a condition that compares an attribute with a value.
    public init<Value: SearchValue>(_ name: String, _ comparison: Comparison, _ value: Value) {
        // The node rejects a value that cannot be indexed, such as NaN.
        let content = value is any BinaryInteger ? nil : Value.searchEncoding.encode(value)
        self.init(name: name, comparison, text: content?.text ?? "\(value)")
    }
}
