import ApusBase

/// The commit position at which an owner stopped. That owner has acknowledged no later record of its epoch
/// (R300). The statement stays true, so a stored value never needs to be invalidated.
package struct FinalCommit: Hashable, Sendable {
    package var epoch: Epoch
    package var position: LogPosition

    package init(epoch: Epoch, position: LogPosition) {
        self.epoch = epoch
        self.position = position
    }
}
