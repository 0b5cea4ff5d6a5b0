/// The operator's decision whether a restored or recovered deployment continues the work of its original.
package enum HoldChoice: Sendable, CaseIterable {
    /// The deployment starts no work until its hold is released.
    case hold
    /// The deployment starts work at once, even if its source was on hold.
    case resume
}
