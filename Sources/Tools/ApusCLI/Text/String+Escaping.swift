extension String {
    /// Writes each occurrence of these Unicode scalars twice, which escapes them in CSV and YAML.
    ///
    /// `replacing` compares whole characters, and so would miss a quote that precedes a combining mark.
    func doubling(_ escaped: Unicode.Scalar...) -> String {
        var result: String = ""
        for scalar in unicodeScalars {
            if escaped.contains(scalar) { result.unicodeScalars.append(scalar) }
            result.unicodeScalars.append(scalar)
        }
        return result
    }
}
