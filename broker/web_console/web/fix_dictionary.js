// The names of common FIX tags and values, as in FIX 4.4 and 5.0. Any other tag is shown by its number.

/**
 * A map, because a key such as `constructor` from a record must find nothing.
 * @template Value
 * @param {Record<string, Value>} entries
 */
const mapOf = (entries) => new Map(Object.entries(entries));

export const TAGS = mapOf({
  1: 'Account', 6: 'AvgPx', 7: 'BeginSeqNo', 8: 'BeginString', 9: 'BodyLength', 10: 'CheckSum', 11: 'ClOrdID', 12: 'Commission',
  13: 'CommType', 14: 'CumQty', 15: 'Currency', 16: 'EndSeqNo', 17: 'ExecID', 18: 'ExecInst', 19: 'ExecRefID',
  20: 'ExecTransType', 21: 'HandlInst', 22: 'SecurityIDSource', 23: 'IOIID', 30: 'LastMkt', 31: 'LastPx', 32: 'LastQty',
  34: 'MsgSeqNum', 35: 'MsgType', 36: 'NewSeqNo', 37: 'OrderID', 38: 'OrderQty', 39: 'OrdStatus', 40: 'OrdType',
  41: 'OrigClOrdID', 43: 'PossDupFlag', 44: 'Price', 45: 'RefSeqNum', 47: 'Rule80A', 48: 'SecurityID', 49: 'SenderCompID',
  50: 'SenderSubID', 52: 'SendingTime', 53: 'Quantity', 54: 'Side', 55: 'Symbol', 56: 'TargetCompID', 57: 'TargetSubID',
  58: 'Text', 59: 'TimeInForce', 60: 'TransactTime', 62: 'ValidUntilTime', 63: 'SettlType', 64: 'SettlDate', 65: 'SymbolSfx',
  66: 'ListID', 70: 'AllocID', 75: 'TradeDate', 76: 'ExecBroker', 77: 'PositionEffect', 78: 'NoAllocs', 79: 'AllocAccount',
  80: 'AllocQty', 89: 'Signature', 90: 'SecureDataLen', 91: 'SecureData', 93: 'SignatureLength', 95: 'RawDataLength',
  96: 'RawData', 97: 'PossResend', 98: 'EncryptMethod', 99: 'StopPx', 100: 'ExDestination', 102: 'CxlRejReason',
  103: 'OrdRejReason', 106: 'Issuer', 107: 'SecurityDesc', 108: 'HeartBtInt', 109: 'ClientID', 110: 'MinQty', 111: 'MaxFloor',
  112: 'TestReqID', 114: 'LocateReqd', 115: 'OnBehalfOfCompID', 116: 'OnBehalfOfSubID', 117: 'QuoteID', 118: 'NetMoney',
  119: 'SettlCurrAmt', 120: 'SettlCurrency', 122: 'OrigSendingTime', 123: 'GapFillFlag', 126: 'ExpireTime', 127: 'DKReason',
  128: 'DeliverToCompID', 129: 'DeliverToSubID', 131: 'QuoteReqID', 132: 'BidPx', 133: 'OfferPx', 134: 'BidSize',
  135: 'OfferSize', 141: 'ResetSeqNumFlag', 142: 'SenderLocationID', 143: 'TargetLocationID', 146: 'NoRelatedSym',
  148: 'Headline', 150: 'ExecType', 151: 'LeavesQty', 152: 'CashOrderQty', 167: 'SecurityType', 198: 'SecondaryOrderID',
  200: 'MaturityMonthYear', 201: 'PutOrCall', 202: 'StrikePrice', 207: 'SecurityExchange', 211: 'PegOffsetValue',
  212: 'XmlDataLen', 213: 'XmlData', 231: 'ContractMultiplier', 262: 'MDReqID', 263: 'SubscriptionRequestType',
  264: 'MarketDepth', 265: 'MDUpdateType', 266: 'AggregatedBook', 267: 'NoMDEntryTypes', 268: 'NoMDEntries', 269: 'MDEntryType',
  270: 'MDEntryPx', 271: 'MDEntrySize', 272: 'MDEntryDate', 273: 'MDEntryTime', 274: 'TickDirection', 275: 'MDMkt',
  276: 'QuoteCondition', 277: 'TradeCondition', 278: 'MDEntryID', 279: 'MDUpdateAction', 280: 'MDEntryRefID',
  281: 'MDReqRejReason', 290: 'MDEntryPositionNo', 320: 'SecurityReqID', 326: 'SecurityTradingStatus', 336: 'TradingSessionID',
  340: 'TradSesStatus', 346: 'NumberOfOrders', 347: 'MessageEncoding', 348: 'EncodedIssuerLen', 349: 'EncodedIssuer',
  350: 'EncodedSecurityDescLen', 351: 'EncodedSecurityDesc', 354: 'EncodedTextLen', 355: 'EncodedText', 358: 'EncodedHeadlineLen',
  359: 'EncodedHeadline', 369: 'LastMsgSeqNumProcessed', 371: 'RefTagID', 372: 'RefMsgType', 373: 'SessionRejectReason',
  378: 'ExecRestatementReason', 379: 'BusinessRejectRefID', 380: 'BusinessRejectReason', 381: 'GrossTradeAmt', 423: 'PriceType',
  432: 'ExpireDate', 434: 'CxlRejResponseTo', 447: 'PartyIDSource', 448: 'PartyID', 452: 'PartyRole', 453: 'NoPartyIDs',
  460: 'Product', 461: 'CFICode', 526: 'SecondaryClOrdID', 527: 'SecondaryExecID', 528: 'OrderCapacity', 541: 'MaturityDate',
  552: 'NoSides', 553: 'Username', 554: 'Password', 555: 'NoLegs', 571: 'TradeReportID', 581: 'AccountType', 600: 'LegSymbol',
  624: 'LegSide', 789: 'NextExpectedMsgSeqNum', 851: 'LastLiquidityInd', 880: 'TrdMatchID', 1003: 'TradeID', 1023: 'MDPriceLevel',
  1057: 'AggressorIndicator', 1128: 'ApplVerID', 1137: 'DefaultApplVerID',
});

/** The meanings of enumerated values, by tag. */
export const VALUES = mapOf({
  35: mapOf({
    0: 'Heartbeat', 1: 'TestRequest', 2: 'ResendRequest', 3: 'Reject', 4: 'SequenceReset', 5: 'Logout', 6: 'IOI',
    8: 'ExecutionReport', 9: 'OrderCancelReject', A: 'Logon', B: 'News', D: 'NewOrderSingle', E: 'NewOrderList',
    F: 'OrderCancelRequest', G: 'OrderCancelReplaceRequest', H: 'OrderStatusRequest', J: 'AllocationInstruction',
    Q: 'DontKnowTrade', R: 'QuoteRequest', S: 'Quote', V: 'MarketDataRequest', W: 'MarketDataSnapshotFullRefresh',
    X: 'MarketDataIncrementalRefresh', Y: 'MarketDataRequestReject', Z: 'QuoteCancel', c: 'SecurityDefinitionRequest',
    d: 'SecurityDefinition', f: 'SecurityStatus', h: 'TradingSessionStatus', i: 'MassQuote', j: 'BusinessMessageReject',
    q: 'OrderMassCancelRequest', r: 'OrderMassCancelReport', AB: 'NewOrderMultileg', AE: 'TradeCaptureReport',
  }),
  39: mapOf({
    0: 'New', 1: 'PartiallyFilled', 2: 'Filled', 3: 'DoneForDay', 4: 'Canceled', 5: 'Replaced', 6: 'PendingCancel', 7: 'Stopped',
    8: 'Rejected', 9: 'Suspended', A: 'PendingNew', B: 'Calculated', C: 'Expired', D: 'AcceptedForBidding', E: 'PendingReplace',
  }),
  40: mapOf({
    1: 'Market', 2: 'Limit', 3: 'Stop', 4: 'StopLimit', 5: 'MarketOnClose', B: 'LimitOnClose', D: 'PreviouslyQuoted',
    J: 'MarketIfTouched', K: 'MarketWithLeftOverAsLimit', P: 'Pegged',
  }),
  54: mapOf({
    1: 'Buy', 2: 'Sell', 3: 'BuyMinus', 4: 'SellPlus', 5: 'SellShort', 6: 'SellShortExempt', 7: 'Undisclosed', 8: 'Cross',
    9: 'CrossShort',
  }),
  59: mapOf({
    0: 'Day', 1: 'GoodTillCancel', 2: 'AtTheOpening', 3: 'ImmediateOrCancel', 4: 'FillOrKill', 5: 'GoodTillCrossing',
    6: 'GoodTillDate', 7: 'AtTheClose',
  }),
  150: mapOf({
    0: 'New', 1: 'PartialFill', 2: 'Fill', 3: 'DoneForDay', 4: 'Canceled', 5: 'Replaced', 6: 'PendingCancel', 7: 'Stopped',
    8: 'Rejected', 9: 'Suspended', A: 'PendingNew', B: 'Calculated', C: 'Expired', D: 'Restated', E: 'PendingReplace', F: 'Trade',
    G: 'TradeCorrect', H: 'TradeCancel', I: 'OrderStatus',
  }),
  201: mapOf({
    0: 'Put', 1: 'Call',
  }),
  269: mapOf({
    0: 'Bid', 1: 'Offer', 2: 'Trade', 3: 'IndexValue', 4: 'OpeningPrice', 5: 'ClosingPrice', 6: 'SettlementPrice',
    7: 'TradingSessionHighPrice', 8: 'TradingSessionLowPrice', B: 'TradeVolume', C: 'OpenInterest',
  }),
  279: mapOf({
    0: 'New', 1: 'Change', 2: 'Delete',
  }),
});

/** The tag of each data field, by the tag of its length. */
export const DATA_TAGS = mapOf({ 90: '91', 93: '89', 95: '96', 212: '213', 348: '349', 350: '351', 354: '355', 358: '359' });
