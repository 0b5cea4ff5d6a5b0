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
        // If the value cannot be indexed, such as NaN, send its description. The node then rejects the
        // condition.
        let content = value is any BinaryInteger ? nil : Value.searchEncoding.encode(value)
        self.init(name: name, comparison, text: content?.text ?? "\(value)")
    }
}
