/// Lists the cases of an enum that is not `CaseIterable`, using the runtime metadata of Swift's stable ABI.
package enum EnumCases {
    private enum PlainSample { case first, second, third }
    private enum PayloadSample {
        case number(Int)
        case text(String)
        case empty
    }

    /// Whether the metadata of sample types describes them correctly. Otherwise, no type is described.
    package static let isReliable: Bool = {
        guard let range = uncheckedDescriptor(of: Range<Int>.self, kind: .structure),
            let plain = uncheckedDescriptor(of: PlainSample.self, kind: .enumeration),
            let payload = uncheckedDescriptor(of: PayloadSample.self, kind: .enumeration)
        else { return false }
        let cases: [PlainSample] = [.first, .second, .third]
        let indexes: [[UInt8]] = cases.map { value in withUnsafeBytes(of: value) { Array($0) } }
        return propertyCount(in: range) == 2 && counts(in: plain) == (0, 3) && counts(in: payload) == (2, 1)
            && indexes == [[0], [1], [2]]
    }()

    /// Returns the number of stored properties; nil if the type is not a struct.
    static func propertyCount(ofStruct type: any Any.Type) -> Int? {
        descriptor(of: type, kind: .structure).map(propertyCount(in:))
    }

    private static func propertyCount(in descriptor: UnsafeRawPointer) -> Int {
        Int(descriptor.load(fromByteOffset: 20, as: UInt32.self))
    }

    private static func descriptor(of type: any Any.Type, kind: MetadataKind) -> UnsafeRawPointer? {
        isReliable ? uncheckedDescriptor(of: type, kind: kind) : nil
    }

    private static func uncheckedDescriptor(of type: any Any.Type, kind: MetadataKind) -> UnsafeRawPointer? {
        guard MetadataKind(of: type) == kind else { return nil }
        // The unsafe cast is valid because a metatype is a pointer to its metadata, which starts with a kind.
        let metadata = unsafeBitCast(type, to: UnsafeRawPointer.self)
        return metadata.load(fromByteOffset: MemoryLayout<Int>.size, as: UnsafeRawPointer.self)
    }

    /// Returns the numbers of cases with and without a payload; nil if the type is not an enum.
    static func counts(of type: any Any.Type) -> (withPayload: Int, empty: Int)? {
        descriptor(of: type, kind: .enumeration).map(counts(in:))
    }

    private static func counts(in descriptor: UnsafeRawPointer) -> (withPayload: Int, empty: Int) {
        // The case counts start at byte 20, after the descriptor's flags, parent, name, accessor and field
        // list.
        return (
            Int(descriptor.load(fromByteOffset: 20, as: UInt32.self) & 0xFF_FFFF),
            Int(descriptor.load(fromByteOffset: 24, as: UInt32.self))
        )
    }

    /// Returns all cases of an enum without payloads, or nil for any other type. This relies on each case
    /// being represented in memory by its index.
    static func all<Value>(of type: Value.Type) -> [Value]? {
        guard let counts = counts(of: type), counts.withPayload == 0, MemoryLayout<Value>.size <= 2 else {
            return nil
        }
        return (0..<counts.empty).map { index in withUnsafeBytes(of: index) { $0.load(as: Value.self) } }
    }
}
