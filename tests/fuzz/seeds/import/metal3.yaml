kind: BareMetalHost
apiVersion: metal3.io/v1alpha1
metadata: {name: n1}
spec:
  bmc: {address: "ipmi://10.0.0.1:623"}
---
