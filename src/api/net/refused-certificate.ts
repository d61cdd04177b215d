/**
 * A node sets this header on a 401 response to a client whose certificate failed verification, or is missing although
 * it is required. The client then tries the other nodes, whose files may differ.
 */
export const REFUSED_CERTIFICATE_HEADER = 'synod-certificate-refused';
