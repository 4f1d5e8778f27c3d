# Makes Compose refuse CONSENSUS_TYPE=pbft without compose.pbft.yml, before it changes any container.
#
# A node extends the entry that the variable names. A PBFT node needs a volume at /pbft, which compose.pbft.yml supplies.
# Without that file, Compose reports the placeholder below as an undefined volume, and so prints the instruction.

services:
  raft: {}
  RAFT: {}
  pbft: &pbft
    volumes:
      - type: volume
        source: CONSENSUS_TYPE=pbft needs compose.pbft.yml. In docker/, run docker compose -f compose.yml -f compose.pbft.yml up -d
        target: /pbft
  PBFT: *pbft
