# shellcheck shell=sh
# Lets the node's TPM sign a nonce together with the node's host key. Prints the TPM's public key and the signature, or
# nothing if that fails.
sign_with_tpm() ( # NONCE
    command -v tpm2_sign >/dev/null || exit
    # By default, the tools also try a port on which any user could pose as a TPM.
    export TPM2TOOLS_TCTI="${TPM2TOOLS_TCTI:-device:/dev/tpmrm0}"
    work=$(mktemp -d -p /run) || exit
    trap 'rm -rf "$work"' EXIT
    cd "$work" || exit

    # Without the kernel's resource manager, each tool leaves its key in one of the TPM's three slots.
    tpm() { timeout 20 "$@" -Q && { timeout 20 tpm2_flushcontext -t || :; }; }

    # The TPM derives the same key from this template until it is cleared, so nothing is stored. With noda, power cuts
    # do not count towards its lockout.
    attributes='fixedtpm|fixedparent|sensitivedataorigin|userwithauth|noda|sign'
    { echo "collective-proof $1" && cut -d ' ' -f 1,2 /etc/ssh/ssh_host_ed25519_key.pub; } >statement &&
        tpm tpm2_createprimary -C o -g sha256 -G ecc256:ecdsa-sha256:null -a "$attributes" -c key &&
        tpm tpm2_readpublic -c key -f der -o public &&
        tpm tpm2_sign -c key -g sha256 -f plain -o signature statement &&
        echo "$(base64 -w 0 public) $(base64 -w 0 signature)"
)

answer_challenge() { # NONCE
    read -r boot_id </proc/sys/kernel/random/boot_id || boot_id=-
    echo "collective-proof $boot_id $(sign_with_tpm "$1")"
}
