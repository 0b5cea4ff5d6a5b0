import ApusBase

extension ActorError {
    /// Returns the error for `subject`, which needs a feature that the cluster's format version lacks.
    package static func upgradePending(_ subject: String, needs feature: FormatFeature) -> ActorError {
        upgradePending(subject, needs: feature.firstVersion)
    }
}
