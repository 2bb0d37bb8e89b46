name: Rust
description: Install a Rust toolchain, and select it for the rest of the job.

inputs:
  version:
    description: The version of Rust. The default is pinned, because each new clippy has new warnings.
    default: "1.100.1"

runs:
  using: composite
  steps:
    - shell: bash
      run: |
        rustup toolchain install "$VERSION" --profile minimal --component clippy,rustfmt --no-self-update
        echo "RUSTUP_TOOLCHAIN=$VERSION" >> "$GITHUB_ENV"
      env:
        VERSION: ${{ inputs.version }}
