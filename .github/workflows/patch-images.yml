name: Patch images

on:
  schedule:
    - cron: "43 3 * * 2"
  workflow_dispatch:

permissions:
  contents: read

env:
  GH_REPO: ${{ github.repository }}

jobs:
  newest:
    runs-on: ubuntu-24.04
    outputs:
      tag: ${{ steps.download.outputs.tag }}
      previous: ${{ steps.download.outputs.previous }}
    steps:
      - name: Download the programs of the newest release, if there is one
        id: download
        env:
          GH_TOKEN: ${{ github.token }}
        run: |
          tags=$(gh release list --exclude-drafts --exclude-pre-releases --limit 1000 --json tagName --jq '.[].tagName')
          tag=$(grep '^v' <<<"$tags" | sort -V | tail -n 1)
          [ -n "$tag" ] || exit 0
          patched=$(grep -F "image-$tag-" <<<"$tags" | sort | tail -n 1)
          gh release download "$tag" --pattern 'swarmer_*_linux_*' --pattern NOTICES --pattern SHA256SUMS
          sha256sum --check --ignore-missing SHA256SUMS
          printf 'tag=%s\nprevious=%s\n' "$tag" "${patched:-$tag}" >>"$GITHUB_OUTPUT"
      - uses: actions/upload-artifact@v7
        with:
          name: dist-linux
          path: |
            swarmer_*
            NOTICES

  images:
    needs: newest
    if: needs.newest.outputs.tag
    uses: ./.github/workflows/images.yml
    with:
      ref: ${{ needs.newest.outputs.tag }}

  # The images get a release of their own, because the files of a published release must not change.
  publish:
    needs: [newest, images]
    runs-on: ubuntu-24.04
    permissions: { contents: write, id-token: write, attestations: write }
    env:
      GH_TOKEN: ${{ github.token }}
      TAG: ${{ needs.newest.outputs.tag }}
      PREVIOUS: ${{ needs.newest.outputs.previous }}
    steps:
      - uses: actions/download-artifact@v8
        with: { pattern: dist-images-*, merge-multiple: true, path: new }
      - name: Compare the packages with those of the previous images, and compute the checksums
        run: |
          gh release download "$PREVIOUS" --pattern 'swarmer-*.spdx.json' --dir old
          packages() { jq -r '.packages[].externalRefs[]?.referenceLocator | select(startswith("pkg:deb/"))' "$1" | sort; }
          cd new
          for sbom in *.spdx.json; do
            diff <(packages "../old/$sbom") <(packages "$sbom") || echo CHANGED=yes >>"$GITHUB_ENV"
          done
          sha256sum swarmer-* | tee SHA256SUMS
      - uses: actions/attest@v4
        if: env.CHANGED
        with:
          subject-path: new/*
      - name: Publish the images
        if: env.CHANGED
        run: |
          gh release create "image-$TAG-$(date -u +%Y%m%d-%H%M)" --latest=false --title "Images of ${TAG#v}, $(date -u +%F)" \
            --notes "The machine images, built from the tag $TAG with Debian's current packages." new/*
