/// The first word of a type's runtime metadata, as Swift's stable ABI defines it.
package enum MetadataKind: Int {
    case structure = 0x200
    case enumeration = 0x201
    case tuple = 0x301

    /// Returns nil for other kinds of types, such as classes and existentials.
    package init?(of type: any Any.Type) {
        // The unsafe cast is valid because a metatype is a pointer to its metadata.
        self.init(rawValue: unsafeBitCast(type, to: UnsafeRawPointer.self).load(as: Int.self))
    }
}
